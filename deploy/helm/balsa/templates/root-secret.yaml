{{- $mode := include "balsa.mode" . | fromYaml }}
{{- if and $mode.auth (not .Values.auth.existingSecret) }}
{{- $name := $mode.rootSecret }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {{- include "balsa.labels" . | nindent 4 }}
  annotations:
    # The volumes outlive the release, and their data needs this password.
    helm.sh/resource-policy: keep
data:
  password: {{ lookup "v1" "Secret" .Release.Namespace $name | dig "data" "password" (randAlphaNum 32 | b64enc) | quote }}
{{- end }}
