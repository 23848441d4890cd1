{{/* The name of the voters' StatefulSet, and the prefix of all other names. The alert rules need "balsa" in it. */}}
{{- define "balsa.name" -}}
{{- $name := contains "balsa" .Release.Name | ternary .Release.Name (printf "%s-balsa" .Release.Name) -}}
{{- if gt (len $name) 40 }}{{ fail (printf "the name %s is longer than 40 characters: use a shorter release name" $name) }}{{ end -}}
{{- $name -}}
{{- end }}

{{/* Labels other than app.kubernetes.io/name, which alone selects pods, as in deploy/kubernetes. */}}
{{- define "balsa.labels" -}}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
app.kubernetes.io/part-of: balsa
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{/* The voters, and the read replicas if there are any: { sets: [{ name, size, isVoter }] }. */}}
{{- define "balsa.sets" -}}
{{- $name := include "balsa.name" . -}}
sets:
  - { name: {{ $name }}, size: {{ .Values.replicas }}, isVoter: true }
  {{- if .Values.readReplicas }}
  - { name: {{ $name }}-read, size: {{ .Values.readReplicas }}, isVoter: false }
  {{- end }}
{{- end }}

{{- define "balsa.endpoints" -}}
{{- $name := include "balsa.name" . -}}
{{- range $i := until (int .Values.replicas) -}}
{{ if $i }},{{ end }}{{ $name }}-{{ $i }}.{{ $name }}-peers.{{ $.Release.Namespace }}.svc:7001
{{- end -}}
{{- end }}

{{/* The pod names that have a volume claim: { nodes, areVisible }. Only an offline rendering gets no list at all. */}}
{{- define "balsa.claims" -}}
{{- $name := include "balsa.name" . -}}
{{- $claims := lookup "v1" "PersistentVolumeClaim" .Release.Namespace "" -}}
{{- $nodes := list -}}
{{- range $claims.items -}}
  {{- if and (regexMatch (printf "^data-%s(-read)?-[0-9]+$" $name) .metadata.name) (not .metadata.deletionTimestamp) -}}
    {{- $nodes = append $nodes (trimPrefix "data-" .metadata.name) -}}
  {{- end -}}
{{- end -}}
nodes: {{ toJson $nodes }}
areVisible: {{ not (empty $claims) }}
{{- end }}

{{/*
What Kubernetes already knows about this cluster, as YAML. An offline rendering sees nothing, like a first installation.
  clusterName, founders  permanent, because the cluster id is derived from them
  isNew                  this is the first installation
  isFounding             the first installation has not finished yet
  isShrinking            this upgrade deletes pods
  isOnline               the StatefulSet exists
  nodes                  the pod names that have a volume claim
*/}}
{{- define "balsa.cluster" -}}
{{- $name := include "balsa.name" . -}}
{{- $namespace := .Release.Namespace -}}
{{- $voters := lookup "apps/v1" "StatefulSet" $namespace $name -}}
{{- $readers := lookup "apps/v1" "StatefulSet" $namespace (printf "%s-read" $name) -}}
{{- $nodes := (include "balsa.claims" . | fromYaml).nodes -}}

{{- $known := dict -}}
{{- if $voters -}}
  {{- $env := dict -}}
  {{- range (first $voters.spec.template.spec.containers).env }}{{ $_ := set $env .name .value }}{{ end -}}
  {{- $known = dict "clusterName" $env.BALSA_CLUSTER_NAME "founders" (len (splitList "," $env.BALSA_PEERS)) -}}
  {{- $hasTls := hasKey $env "BALSA_PEER_TLS_CERT" -}}
  {{- $mode := include "balsa.mode" . | fromYaml -}}
  {{- if and (ne $hasTls $mode.tls) (or $voters.spec.replicas (dig "status" "replicas" 0 $voters)) -}}
    {{- fail (printf "TLS cannot be turned %s while nodes are running, because a port cannot mix TLS and plaintext. Stop them first, which keeps the data:\n  helm upgrade %s CHART -n %s --reuse-values --set maintenance.task=stop\n  helm upgrade %[2]s CHART -n %[3]s --reuse-values --set maintenance.task= --set tls.enabled=%t,auth.enabled=%t,insecure=%t" (ternary "off" "on" $hasTls) .Release.Name $namespace $mode.tls $mode.auth $mode.insecure) -}}
  {{- end -}}
{{- else if $nodes -}}
  {{- with lookup "v1" "ConfigMap" $namespace (printf "%s-cluster" $name) -}}
    {{- $known = dict "clusterName" (get .metadata.annotations "balsa/cluster-name") "founders" (int (get .metadata.annotations "balsa/founders")) -}}
  {{- end -}}
{{- end -}}
{{- range $key, $value := $known -}}
  {{- $given := get $.Values $key -}}
  {{- if and $given (ne (toString $given) (toString $value)) -}}
    {{- fail (printf "%s cannot change: this cluster was created with %v" $key $value) -}}
  {{- end -}}
{{- end -}}

{{- $founders := $known.founders | default .Values.founders | default (lt (int .Values.replicas) 3 | ternary 1 3) | int -}}
{{- $isNew := and (not $voters) (not $nodes) (not (kindIs "bool" .Values.bootstrap)) .Release.IsInstall -}}
{{- $isFounding := or $isNew (not (empty (lookup "v1" "ConfigMap" $namespace (printf "%s-bootstrap" $name)))) -}}
{{- if and (or $isFounding .Values.bootstrap) (gt $founders (int .Values.replicas)) -}}
  {{- fail (printf "a new cluster needs all of its %d founders: raise replicas, or uninstall and delete the volume claims to start over" $founders) -}}
{{- end -}}
clusterName: {{ $known.clusterName | default .Values.clusterName | default (printf "%s-%s" $namespace $name) | quote }}
founders: {{ $founders }}
isNew: {{ $isNew }}
isFounding: {{ $isFounding }}
isShrinking: {{ or (gt (dig "spec" "replicas" 0 $voters | int) (int .Values.replicas)) (gt (dig "spec" "replicas" 0 $readers | int) (int .Values.readReplicas)) }}
isOnline: {{ not (empty $voters) }}
nodes: {{ toJson $nodes }}
{{- end }}
