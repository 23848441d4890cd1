{{/* The parts that the pods of nodes and jobs have in common. */}}

{{- define "balsa.pod" -}}
# Nodes use the Kubernetes API only to get the keys that sign service account tokens.
automountServiceAccountToken: {{ not (empty .Values.auth.serviceAccounts) }}
# Otherwise the `balsa` service would inject variables such as BALSA_PORT, which clash with Balsa's settings.
enableServiceLinks: false
{{- $context := dict }}
{{- range $key, $value := .Values.podSecurityContext }}{{ if not (kindIs "invalid" $value) }}{{ $_ := set $context $key $value }}{{ end }}{{ end }}
securityContext: {{- toYaml $context | nindent 2 }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.tolerations }}
tolerations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- end }}

{{- define "balsa.container" -}}
image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion | include "balsa.text") | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end }}

{{/* A value in command-line syntax. toString would print large numbers with an exponent. */}}
{{- define "balsa.text" -}}
{{- if kindIs "bool" . }}{{ ternary "on" "off" . }}{{ else if kindIs "string" . }}{{ . }}{{ else }}{{ toJson . }}{{ end -}}
{{- end }}

{{/* What the `balsa` CLI needs to work without flags. A node also uses the login, to repair itself. */}}
{{- define "balsa.clientEnv" -}}
{{- $mode := include "balsa.mode" . | fromYaml -}}
- { name: BALSA_ENDPOINTS, value: {{ include "balsa.endpoints" . | quote }} }
{{- if $mode.tls }}
- { name: BALSA_CLIENT_TLS_CA, value: /tls/ca.crt }
{{- /* While access control is off, as in a new or restored cluster, only a certificate gets a job in. */}}
- { name: BALSA_CLIENT_TLS_CERT, value: /tls/tls.crt }
- { name: BALSA_CLIENT_TLS_KEY, value: /tls/tls.key }
{{- end }}
{{- if $mode.auth }}
- name: ROOT_PASSWORD
  valueFrom:
    secretKeyRef: { name: {{ $mode.rootSecret }}, key: password }
- { name: BALSA_USER, value: 'root:$(ROOT_PASSWORD)' }
{{- end }}
{{- end }}

{{/* Empty for the default account. After `helm upgrade --reuse-values`, the whole section may be missing. */}}
{{- define "balsa.serviceAccount" -}}
{{- with .Values.serviceAccount }}{{ .name | default (.create | default false | ternary (include "balsa.name" $) "") }}{{ end -}}
{{- end }}

{{- define "balsa.claim" -}}
accessModes: [ReadWriteOnce]
resources: { requests: { storage: {{ quote .Values.storage.size }} } }
{{- with .Values.storage.className }}
storageClassName: {{ quote . }}
{{- end }}
{{- end }}

{{- define "balsa.tlsVolume" -}}
- name: tls
  secret: { secretName: {{ (include "balsa.mode" . | fromYaml).tlsSecret }}, defaultMode: 288 } # 0440
{{- end }}
