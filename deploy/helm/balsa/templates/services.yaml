{{- range (include "balsa.sets" . | fromYaml).sets }}
---
# Gives each node its own DNS name.
apiVersion: v1
kind: Service
metadata:
  name: {{ .name }}-peers
  labels:
    app.kubernetes.io/name: {{ .name }}
    app.kubernetes.io/component: peers
    {{- include "balsa.labels" $ | nindent 4 }}
spec:
  clusterIP: None
  # A node is not ready until it has a leader, and the nodes must find each other before they can elect one.
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/name: {{ .name }} }
  ports:
    - { name: clients, port: 7001, targetPort: clients }
    - { name: peers, port: 8001, targetPort: peers }
    - { name: health, port: 9001, targetPort: health }
---
# A single address for clients, backed by any ready node.
apiVersion: v1
kind: Service
metadata:
  name: {{ .name }}
  labels:
    app.kubernetes.io/name: {{ .name }}
    {{- include "balsa.labels" $ | nindent 4 }}
spec:
  selector: { app.kubernetes.io/name: {{ .name }} }
  ports:
    - { name: clients, port: 7001, targetPort: clients, appProtocol: {{ if (include "balsa.mode" $ | fromYaml).tls }}https{{ else }}kubernetes.io/h2c{{ end }} }
{{- end }}
