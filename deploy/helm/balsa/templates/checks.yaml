{{- /* Refuses values that would have no effect without another one. */ -}}
{{- $hasAuth := (include "balsa.mode" . | fromYaml).auth }}
{{- if and .Values.archive.target (not $hasAuth) }}
{{- fail "archive.target requires auth.enabled, because only root can start the archive from outside a node. Without access control, leave it empty and run `balsa archive start` in a pod" }}
{{- end }}
{{- if and .Values.auth.serviceAccounts (not $hasAuth) }}
{{- fail "auth.serviceAccounts requires auth.enabled" }}
{{- end }}
{{- if and (hasPrefix "/" .Values.archive.target) (not .Values.archive.existingClaim) }}
{{- fail "archive.target is a directory, which requires archive.existingClaim" }}
{{- end }}
{{- if and .Values.archive.encryptTo (not .Values.archive.target) }}
{{- fail "archive.encryptTo requires archive.target. For an archive that you start by hand, pass --encrypt-to to `balsa archive start`" }}
{{- end }}
{{- if and .Values.archive.unencrypted (or .Values.archive.encryptTo (not .Values.archive.target)) }}
{{- fail "archive.unencrypted requires archive.target, and an empty archive.encryptTo" }}
{{- end }}
{{- $hasSchedule := or (ne (.Values.archive.keep | default "30d") "30d") (ne (.Values.archive.lag | default "5s") "5s") }}
{{- if and $hasSchedule (not .Values.archive.target) }}
{{- fail "archive.keep and archive.lag require archive.target. For an archive that you start by hand, leave them at 30d and 5s, and pass --keep and --archive-lag to `balsa archive start`" }}
{{- end }}
{{- if and .Values.auth.existingSecret (not $hasAuth) }}
{{- fail "auth.existingSecret requires auth.enabled" }}
{{- end }}
{{- if and (ne (.Values.auth.audience | default "balsa") "balsa") (not .Values.auth.serviceAccounts) }}
{{- fail "auth.audience requires auth.serviceAccounts. Without any, leave it at balsa" }}
{{- end }}
{{- if and .Values.networkPolicy.clients (not .Values.networkPolicy.enabled) }}
{{- fail "networkPolicy.clients requires networkPolicy.enabled. Without it, every pod can connect" }}
{{- end }}
{{- with .Values.monitoring }}
{{- if and .labels (not (or .serviceMonitor .alerts .dashboard)) }}
{{- fail "monitoring.labels requires monitoring.serviceMonitor, monitoring.alerts or monitoring.dashboard" }}
{{- end }}
{{- end }}

{{- $own := include "balsa.labels" . | fromYaml }}
{{- range $key, $value := .Values.monitoring.labels }}
{{- if ne $value (get $own $key | default $value) }}{{ fail (printf "monitoring.labels cannot change %s, which the chart sets" $key) }}{{ end }}
{{- end }}
{{- $_ := set $own "app.kubernetes.io/name" (include "balsa.name" .) }}
{{- range $key, $value := .Values.podLabels }}
{{- if ne $value (get $own $key | default $value) }}{{ fail (printf "podLabels cannot change %s, which the chart sets" $key) }}{{ end }}
{{- end }}

{{- /* Later, these are left over from a finished task, because an upgrade clears only maintenance.task. */}}
{{- with .Values.maintenance }}
{{- if and (not .task) (or .node .source .options .identitySecret .id) (include "balsa.cluster" $ | fromYaml).isNew }}
{{- fail "the maintenance values require maintenance.task. Without maintenance.task=restore, the new cluster would be empty" }}
{{- end }}
{{- end }}
