{{- $name := include "balsa.name" . }}
{{- $tls := .Values.tls }}
{{- $hasTls := (include "balsa.mode" . | fromYaml).tls }}
{{- if and $tls.existingSecret $tls.certManager.issuerRef }}
{{- fail "tls.existingSecret and tls.certManager.issuerRef cannot be combined" }}
{{- end }}
{{- if and (not $hasTls) (or $tls.existingSecret $tls.certManager.issuerRef $tls.clientAuth) (not .Values.maintenance.task) }}
{{- fail "tls.existingSecret, tls.certManager.issuerRef and tls.clientAuth require tls.enabled" }}
{{- end }}
{{- if and $hasTls (not $tls.existingSecret) }}
{{- /* Every name that any number of replicas needs. A wildcard does not match a name with only two labels. */}}
{{- $hosts := list "localhost" }}
{{- range until 9 }}{{ $hosts = append $hosts (printf "%s-%d.%[1]s-peers" $name .) }}{{ end }}
{{- range $set := list $name (print $name "-read") }}
  {{- $hosts = append $hosts $set }}
  {{- range list "" ".svc" ".svc.cluster.local" }}
    {{- $suffix := print "." $.Release.Namespace . }}
    {{- $hosts = concat $hosts (list (print $set $suffix) (print "*." $set "-peers" $suffix)) }}
  {{- end }}
{{- end }}
{{- if $tls.certManager.issuerRef }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}
  labels: {{- include "balsa.labels" . | nindent 4 }}
spec:
  secretName: {{ $name }}-tls
  commonName: {{ $name }}
  dnsNames: {{ toJson $hosts }}
  usages: [digital signature, key encipherment, server auth, client auth]
  issuerRef: {{ toJson $tls.certManager.issuerRef }}
{{- else }}
{{- $data := (lookup "v1" "Secret" .Release.Namespace (print $name "-tls")).data }}
{{- if not $data }}
  {{- $ca := genCA (print $name "-ca") 3650 }}
  {{- $cert := genSignedCert $name (list "127.0.0.1") $hosts 3650 $ca }}
  {{- $data = dict "ca.crt" (b64enc $ca.Cert) "tls.crt" (b64enc $cert.Cert) "tls.key" (b64enc $cert.Key) }}
{{- end }}
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata:
  name: {{ $name }}-tls
  labels: {{- include "balsa.labels" . | nindent 4 }}
  annotations:
    # Clients trust this CA, also after a reinstallation.
    helm.sh/resource-policy: keep
data: {{- toYaml $data | nindent 2 }}
{{- end }}
{{- end }}
