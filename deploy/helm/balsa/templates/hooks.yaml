{{- if and .Values.archive.target (not .Values.auth.enabled) }}
{{- fail "archive.target requires auth.enabled, because only root can start the archive from outside a node. Without access control, leave it empty and run `balsa archive start` in a pod" }}
{{- end }}
{{- if and .Values.auth.serviceAccounts (not .Values.auth.enabled) }}
{{- fail "auth.serviceAccounts requires auth.enabled" }}
{{- end }}
{{- if and (hasPrefix "/" .Values.archive.target) (not .Values.archive.existingClaim) }}
{{- fail "archive.target is a directory, which requires archive.existingClaim" }}
{{- end }}
{{- if and .Values.archive.encryptTo (not .Values.archive.target) }}
{{- fail "archive.encryptTo requires archive.target. For an archive that you start by hand, pass --encrypt-to to `balsa archive start`" }}
{{- end }}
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
