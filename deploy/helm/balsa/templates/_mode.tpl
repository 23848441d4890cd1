{{/*
How the installation is protected, as YAML: { tls, clientAuth, auth, insecure, tlsSecret, rootSecret }. A value that is
not set stays as it is installed, because a new default would lock out its applications or split its nodes.
*/}}
{{- define "balsa.mode" -}}
{{- $name := include "balsa.name" . -}}
{{- $values := .Values -}}
{{- $given := dict "tls" $values.tls.enabled "clientAuth" $values.tls.clientAuth "auth" $values.auth.enabled "insecure" $values.insecure -}}
{{- $installed := include "balsa.installedMode" . | fromYaml -}}
{{- $isSecure := not $values.insecure -}}
{{- $defaults := $installed.isNew | ternary (dict "tls" $isSecure "auth" $isSecure "insecure" false) $installed -}}
{{- $mode := dict "clientAuth" false -}}
{{- range $key, $value := $given -}}
  {{- if kindIs "bool" $value }}{{ $_ := set $mode $key $value }}
  {{- else if hasKey $defaults $key }}{{ $_ := set $mode $key (get $defaults $key) }}{{ end -}}
{{- end -}}
{{- if and $mode.tls (or $mode.auth $mode.clientAuth) (not (hasKey $mode "insecure")) }}{{ $_ := set $mode "insecure" false }}{{ end -}}

{{- if lt (len $mode) (len $given) -}}
  {{- fail "the chart cannot look up how this installation is protected, so it requires tls.enabled and auth.enabled. For a new installation, set both to true. For an existing one, set what it runs with, and add insecure=true if it has no TLS, or neither access control nor tls.clientAuth" -}}
{{- else if and (not $mode.tls) (not $mode.insecure) -}}
  {{- fail "running without TLS requires insecure=true, because any pod that reaches a node can then read and change all data" -}}
{{- else if and $installed.isOpenRelease (not $mode.insecure) (not $mode.clientAuth) -}}
  {{- fail "these nodes have only run an earlier release, which served every caller, and would not start without insecure=true. Finish the upgrade in the installed mode, and then secure the cluster in a second step" -}}
{{- end -}}

{{- range $key, $suffix := dict "tls" "tls" "auth" "root" -}}
  {{- $secret := (get $values $key).existingSecret | default (printf "%s-%s" $name $suffix) -}}
  {{- $before := get $installed (print $suffix "Secret") | default $secret -}}
  {{- /* A generated Secret would replace the CA or the password in a release that only forgot its values. */ -}}
  {{- if and (get $mode $key) (ne $before $secret) (not (get $values $key).existingSecret) (not (and (get $given $key) $installed.isStopped)) -}}
    {{- fail (printf "this installation uses the Secret %s: add --reuse-values, or set %s.existingSecret" $before $key) -}}
  {{- end -}}
  {{- if get $mode $key }}{{ $_ := set $mode (print $suffix "Secret") $secret }}{{ end -}}
{{- end -}}
{{- toYaml $mode -}}
{{- end }}

{{/*
The same for what is installed, with these fields in addition:
  isNew          false if there may be an installation, even if its mode is unknown
  isStopped      a maintenance task has stopped the nodes
  isOpenRelease  the nodes last ran 0.7.0, and served callers without a certificate or a login
*/}}
{{- define "balsa.installedMode" -}}
{{- $name := include "balsa.name" . -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
  {{- $pod := .spec.template.spec -}}
  {{- $env := dict -}}
  {{- range (first $pod.containers).env }}{{ $_ := set $env .name (.value | default (dig "valueFrom" "secretKeyRef" "name" "" .)) }}{{ end -}}
  {{- $mode := dict "isNew" false "tls" (hasKey $env "BALSA_PEER_TLS_CERT") "auth" (hasKey $env "ROOT_PASSWORD") "rootSecret" (get $env "ROOT_PASSWORD") -}}
  {{- $_ := set $mode "clientAuth" (eq (get $env "BALSA_SERVER_TLS_CLIENT_AUTH") "on") -}}
  {{- /* 0.7.0 has no such variable, and served everyone whom nothing else kept out. */ -}}
  {{- $wasOpen := not (and $mode.tls (or $mode.auth $mode.clientAuth)) -}}
  {{- $_ := set $mode "insecure" (hasKey $env "BALSA_INSECURE" | ternary (eq (get $env "BALSA_INSECURE") "on") $wasOpen) -}}
  {{- $isOpen := and (not (hasKey $env "BALSA_INSECURE")) (not $mode.auth) (not $mode.clientAuth) -}}
  {{- $_ := set $mode "isOpenRelease" (or $isOpen (hasKey (.metadata.annotations | default dict) "balsa/open-release")) -}}
  {{- $_ := set $mode "isStopped" (not .spec.replicas) -}}
  {{- range $pod.volumes }}{{ if eq .name "tls" }}{{ $_ := set $mode "tlsSecret" (dig "secret" "secretName" "" .) }}{{ end }}{{ end -}}
  {{- toYaml $mode -}}
{{- else -}}
  {{- $claims := include "balsa.claims" . | fromYaml -}}
  {{- if or $claims.nodes .Release.IsUpgrade -}}
    {{- $kept := lookup "v1" "ConfigMap" .Release.Namespace (printf "%s-cluster" $name) -}}
    {{- set (dig "metadata" "annotations" "balsa/mode" "{}" $kept | fromJson) "isNew" false | toYaml -}}
  {{- else -}}
    isNew: {{ $claims.areVisible }}
  {{- end -}}
{{- end -}}
{{- end }}
