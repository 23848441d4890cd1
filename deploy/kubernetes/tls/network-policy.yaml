# Only the nodes can reach the peer port, and only this namespace can reach the client and metrics ports.
# Add a rule for applications in other namespaces.
# It requires a network plugin that enforces policies.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: balsa
spec:
  podSelector:
    matchLabels: { app.kubernetes.io/name: balsa }
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: { app.kubernetes.io/name: balsa }
      ports:
        - { port: peers, protocol: TCP }
    - from:
        - podSelector: {}
      ports:
        - { port: clients, protocol: TCP }
        - { port: health, protocol: TCP }
