{{- with .Values.serviceAccount }}
{{- if .create }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "balsa.serviceAccount" $ | quote }}
  labels: {{- include "balsa.labels" $ | nindent 4 }}
  {{- with .annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
# IRSA and Pod Identity mount tokens of their own.
automountServiceAccountToken: false
{{- else if .annotations }}
{{- fail "serviceAccount.annotations requires serviceAccount.create" }}
{{- end }}
{{- end }}
