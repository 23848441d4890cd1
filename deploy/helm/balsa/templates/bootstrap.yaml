{{- /*
Nodes read NAME-cluster, which forbids creating a cluster, and then NAME-bootstrap, which allows it but exists only
from the start of the first installation until the cluster has a leader.
*/ -}}
{{- $name := include "balsa.name" . -}}
{{- $cluster := include "balsa.cluster" . | fromYaml -}}
{{- $task := .Values.maintenance.task -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-cluster
  labels: {{- include "balsa.labels" . | nindent 4 }}
  annotations:
    # The volumes outlive the release, and a new release needs these three to use them.
    helm.sh/resource-policy: keep
    balsa/cluster-name: {{ quote $cluster.clusterName }}
    balsa/founders: {{ quote $cluster.founders }}
    balsa/mode: {{ include "balsa.mode" . | fromYaml | toJson | quote }}
    # Argo CD does not compare hooks, so it needs another object that changes with them.
    balsa/plan: {{ include "balsa.plan" . | quote }}
data:
  BALSA_BOOTSTRAP: {{ .Values.bootstrap | default false | include "balsa.text" | quote }}
{{- if and $cluster.isNew (ne $task "restore") }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-bootstrap
  annotations:
    helm.sh/hook: pre-install
data:
  BALSA_BOOTSTRAP: 'on'
{{- end }}
{{- if and $cluster.isFounding (not (has $task (list "stop" "inspect"))) }}
{{- if not $task }}
---
{{ include "balsa.hookJob" (dict "root" . "task" "wait" "events" "post-install,post-upgrade" "weight" -2) }}
{{- end }}
---
# Replaces the one above, and is then deleted.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-bootstrap
  annotations:
    helm.sh/hook: post-install,post-upgrade
    helm.sh/hook-weight: '-1'
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
data:
  BALSA_BOOTSTRAP: 'off'
{{- end }}
