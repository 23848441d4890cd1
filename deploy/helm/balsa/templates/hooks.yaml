{{- if not .Values.maintenance.task }}
{{- /* Members are removed before their pods are deleted, while they still count toward the majority. */}}
{{- $events := (include "balsa.cluster" . | fromYaml).isShrinking | ternary "pre-upgrade,pre-rollback" "pre-rollback" }}
{{ include "balsa.hookJob" (dict "root" . "task" "shrink" "events" $events "weight" 0) }}
---
{{ include "balsa.hookJob" (dict "root" . "task" "configure" "events" "post-install,post-upgrade,post-rollback" "weight" 0) }}
{{- end }}
---
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "balsa.name" . }}-test
  labels:
    app.kubernetes.io/name: {{ include "balsa.name" . }}-hook
  annotations:
    helm.sh/hook: test
spec: {{- include "balsa.hookPod" (dict "root" . "task" "test") | nindent 2 }}
