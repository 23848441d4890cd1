{{- $name := include "balsa.name" . }}
{{- if .Values.podDisruptionBudget.enabled }}
# Drains evict one voter at a time, and wait until it is ready again before evicting the next.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels: {{- include "balsa.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app.kubernetes.io/name: {{ $name }} }
{{- end }}
{{- if .Values.networkPolicy.enabled }}
{{- range (include "balsa.sets" . | fromYaml).sets }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .name }}
  labels: {{- include "balsa.labels" $ | nindent 4 }}
spec:
  podSelector:
    matchLabels: { app.kubernetes.io/name: {{ .name }} }
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchExpressions:
              - { key: app.kubernetes.io/name, operator: In, values: [{{ $name }}, {{ $name }}-read] }
      ports:
        - { port: peers, protocol: TCP }
    - from: {{- prepend $.Values.networkPolicy.clients (dict "podSelector" dict) | toYaml | nindent 8 }}
      ports:
        - { port: clients, protocol: TCP }
        - { port: health, protocol: TCP }
    {{- if $.Values.monitoring.serviceMonitor }}
    - from:
        - namespaceSelector: {}
      ports:
        - { port: health, protocol: TCP }
    {{- end }}
{{- end }}
{{- end }}
