# Gives each node its own DNS name: balsa-0.balsa-peers, and so on.
apiVersion: v1
kind: Service
metadata:
  name: balsa-peers
spec:
  clusterIP: None
  # A node is not ready until it has a leader, and the nodes must find each other before they can elect one.
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/name: balsa }
  ports:
    - { name: clients, port: 7001, targetPort: clients }
    - { name: peers, port: 8001, targetPort: peers }
    - { name: health, port: 9001, targetPort: health }
---
# A single address for clients, backed by any ready node. The client library finds the leader automatically.
apiVersion: v1
kind: Service
metadata:
  name: balsa
spec:
  selector: { app.kubernetes.io/name: balsa }
  ports:
    - { name: clients, port: 7001, targetPort: clients, appProtocol: https }
