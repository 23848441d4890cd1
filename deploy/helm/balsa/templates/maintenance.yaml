{{- /* See files/volume.mjs for how a task takes effect. */ -}}
{{- $name := include "balsa.name" . }}
{{- $cluster := include "balsa.cluster" . | fromYaml }}
{{- $request := include "balsa.request" . | fromYaml }}
{{- $task := .Values.maintenance.task }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-maintenance
  labels: {{- include "balsa.labels" . | nindent 4 }}
  annotations:
    # A job adds the key `finished`, which the volumes need for as long as they exist.
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Delete=false
    balsa/options: {{ quote $request.options }}
data:
  requested: {{ quote $request.id }}

{{- /* A job that outlasts Helm's timeout keeps its permission when the task is cleared. */}}
{{- if or (has $task (list "restore" "recover")) $request.unfinished }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}-maintenance
  labels: {{- include "balsa.labels" . | nindent 4 }}
rules:
  - { apiGroups: [''], resources: [configmaps], resourceNames: [{{ $name }}-maintenance], verbs: [get, patch] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}-maintenance
  labels: {{- include "balsa.labels" . | nindent 4 }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-maintenance }
subjects:
  - kind: ServiceAccount
    name: {{ include "balsa.serviceAccount" . | default "default" | quote }}
    namespace: {{ quote .Release.Namespace }}
{{- end }}

{{- $voters := list }}
{{- range until (int .Values.replicas) }}{{ $voters = append $voters (printf "%s-%d" $name .) }}{{ end }}
{{- $nodes := $cluster.nodes }}
{{- $seesClaims := or $cluster.isOnline $nodes }}
{{- if not $seesClaims }}
  {{- $nodes = $voters }}
  {{- range until (int .Values.readReplicas) }}{{ $nodes = append $nodes (printf "%s-read-%d" $name .) }}{{ end }}
{{- end }}

{{- if eq $task "stop" }}
{{- /* A job without a volume, which makes Helm wait until the nodes are gone. */}}
---
{{ include "balsa.maintenanceJob" (dict "root" . "step" "stop" "node" "") }}
{{- else if eq $task "inspect" }}
{{- range $nodes }}
---
{{ include "balsa.maintenanceJob" (dict "root" $ "step" "inspect" "node" .) }}
{{- end }}
{{- else if $task }}
{{- $node := .Values.maintenance.node | default (eq $task "restore" | ternary (first $voters) "") }}
{{- if not (and (has $node $voters) (or (eq $task "restore") (has $node $nodes))) }}
  {{- fail (printf "maintenance.node must be one of %s, and have a volume claim" (join ", " $voters)) }}
{{- end }}
{{- $founders := slice $voters 0 (min $cluster.founders (len $voters)) }}
{{- if and (or $cluster.isFounding .Values.bootstrap) (not (has $node $founders)) }}
  {{- fail (printf "maintenance.node must be one of %s, because these may still create a cluster if all of them are empty" (join ", " $founders)) }}
{{- end }}
{{- if and (eq $task "restore") (not .Values.maintenance.source) }}
  {{- fail "maintenance.source is missing: set it to a backup file or an archive" }}
{{- end }}
---
{{ include "balsa.maintenanceJob" (dict "root" . "step" $task "node" $node "id" $request.id) }}

{{- /* A StatefulSet without pods creates no claims. Offline, bootstrap=false says that they exist. */}}
{{- if and (eq $task "restore") (not (has $node $cluster.nodes)) (or $seesClaims (ne (toString .Values.bootstrap) "false")) }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-{{ $node }}
  labels: { app.kubernetes.io/name: {{ $name }} }
  annotations:
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    argocd.argoproj.io/compare-options: IgnoreExtraneous
spec: {{- include "balsa.claim" . | nindent 2 }}
---
# Argo CD, Flux and `helm --wait` run hooks only once the claim is bound, which may need a pod.
{{ include "balsa.maintenanceJob" (dict "root" . "step" "stop" "node" $node "bindsClaim" true) }}
{{- end }}
{{- end }}
