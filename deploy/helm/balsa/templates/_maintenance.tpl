{{/*
The requested task, as YAML.
  id          empty without a task. A restore or recovery takes effect at most once per id.
  options     what identifies maintenance.options, for the next upgrade to compare
  unfinished  the restore or recovery that was requested until now, unless it has finished
*/}}
{{- define "balsa.request" -}}
{{- $values := .Values.maintenance -}}
{{- $live := lookup "v1" "ConfigMap" .Release.Namespace (printf "%s-maintenance" (include "balsa.name" .)) -}}
{{- $before := dig "data" "requested" "" $live -}}
{{- $finished := (dig "data" "finished" "{}" $live | fromJson).ids | default list -}}
{{- $unfinished := and (regexMatch "^(restore|recover)-" $before) (not (has $before $finished)) -}}
{{- $options := printf "%s (id %s)" ($values.options | default "") ($values.id | default "" | include "balsa.text") -}}

{{- $id := "" -}}
{{- if $values.task -}}
  {{- $inputs := list $values.node $values.source $values.identitySecret $options -}}
  {{- $id = printf "%s-%s" $values.task (toJson $inputs | sha256sum | trunc 10) -}}
  {{- /* Setting a task anew is a new request. Keeping it, also through a rollback, is not. Offline, only the values differ. */ -}}
  {{- if and (hasPrefix $id $before) (not .Release.IsInstall) -}}
    {{- $id = $before -}}
  {{- else if $live -}}
    {{- $id = printf "%s-%s" $id $live.metadata.resourceVersion -}}
    {{- $isLeftOver := and (not .Release.IsInstall) (not $unfinished) (eq $options (dig "metadata" "annotations" "balsa/options" "" $live)) -}}
    {{- if and (eq $values.task "restore") $isLeftOver (regexMatch "--(at|revision|base|restore-point|moment)\\b" $options) -}}
      {{- fail (printf "maintenance.options is still %q from before this restore. Add one of these:\n  --set maintenance.options=    to restore the latest state\n  --set maintenance.id=%d    to use these options again" $values.options .Release.Revision) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
id: {{ quote $id }}
options: {{ quote $options }}
unfinished: {{ $unfinished | ternary $before "" | quote }}
{{- end }}

{{/* Runs a step of files/volume.mjs. Without the last word, the step `inspect` would start Node's debugger. */}}
{{- define "balsa.volumeCommand" -}}
[node, --input-type=module, -e, {{ .Files.Get "files/volume.mjs" | toJson }}, volume]
{{- end }}

{{- define "balsa.finishedTask" -}}
- name: FINISHED_TASK
  valueFrom:
    configMapKeyRef: { name: {{ include "balsa.name" . }}-maintenance, key: finished, optional: true }
{{- end }}

{{/* A job that runs while no node does. Takes { root, step, node, id, bindsClaim }. */}}
{{- define "balsa.maintenanceJob" -}}
{{- $spec := include "balsa.maintenancePod" . -}}
{{- $name := include "balsa.name" .root -}}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "balsa.jobName" (dict "root" .root "spec" $spec "name" (printf "%s-%s" (.node | default $name) (.bindsClaim | empty | ternary "maintenance" "claim"))) }}
  labels: {{- include "balsa.labels" .root | nindent 4 }}
  {{- if not .bindsClaim }}
  annotations:
    helm.sh/hook: post-install,post-upgrade
    helm.sh/hook-weight: '-2'
    helm.sh/hook-output-log-policy: hook-succeeded,hook-failed
    helm.sh/hook-delete-policy: before-hook-creation{{ if ne .step "inspect" }},hook-succeeded{{ end }}
  {{- end }}
spec:
  backoffLimit: 0
  # Even a finished pod keeps its claim from being deleted.
  ttlSecondsAfterFinished: 600
  template:
    metadata:
      labels: { app.kubernetes.io/name: {{ $name }}-maintenance }
    spec: {{- $spec | nindent 6 }}
{{- end }}

{{- define "balsa.maintenancePod" -}}
{{- $step := .step }}
{{- $node := .node }}
{{- $id := .id }}
{{- with .root }}
{{- $name := include "balsa.name" . }}
{{- $isRestore := eq $step "restore" }}
{{- $identity := and $isRestore .Values.maintenance.identitySecret }}
{{- $archive := and $isRestore .Values.archive.existingClaim -}}
{{ include "balsa.pod" . }}
{{- with and $id (include "balsa.serviceAccount" .) }}
serviceAccountName: {{ quote . }}
{{- end }}
restartPolicy: Never
affinity:
  podAntiAffinity:
    # All machines share this topology, so a job never runs at the same time as a node or another job, anywhere.
    requiredDuringSchedulingIgnoredDuringExecution:
      - topologyKey: kubernetes.io/os
        labelSelector:
          matchExpressions:
            - { key: app.kubernetes.io/name, operator: In, values: [{{ $name }}, {{ $name }}-read, {{ $name }}-maintenance] }
containers:
  - name: balsa
    {{- include "balsa.container" . | nindent 4 }}
    command: {{ include "balsa.volumeCommand" . }}
    args:
      - {{ $step }}
      {{- if $isRestore }}
      {{- range prepend (splitList " " (.Values.maintenance.options | default "") | compact) .Values.maintenance.source }}
      - {{ quote . }}
      {{- end }}
      {{- end }}
      {{- if $identity }}
      - --identity
      - /identity/identity
      {{- end }}
    env:
      - { name: BALSA_ID, value: {{ quote $node }} }
      - { name: BALSA_DATA, value: /data/balsa }
      {{- if $id }}
      - { name: TASK_ID, value: {{ quote $id }} }
      - name: REQUESTED_TASK
        valueFrom:
          configMapKeyRef: { name: {{ $name }}-maintenance, key: requested }
      - { name: RECORD_PATH, value: /api/v1/namespaces/{{ .Release.Namespace }}/configmaps/{{ $name }}-maintenance }
      - { name: ACCOUNT_DIRECTORY, value: /account }
      - { name: RESTORED_NAME, value: {{ printf "%s-restored" (include "balsa.cluster" . | fromYaml).clusterName | quote }} }
      {{- else }}
      {{- include "balsa.finishedTask" . | nindent 6 }}
      {{- end }}
      {{- range $key, $value := .Values.archive.env }}
      - { name: {{ quote $key }}, value: {{ quote $value }} }
      {{- end }}
    {{- with .Values.archive.existingSecret }}
    envFrom:
      - secretRef: { name: {{ quote . }} }
    {{- end }}
    resources: {{- toYaml .Values.resources | nindent 6 }}
    terminationMessagePolicy: FallbackToLogsOnError
{{- if $node }}
    volumeMounts:
      - { name: data, mountPath: /data }
      - { name: tmp, mountPath: /tmp }
      {{- if $id }}
      - { name: account, mountPath: /account, readOnly: true }
      {{- end }}
      {{- if $archive }}
      - { name: archive, mountPath: /archive }
      {{- end }}
      {{- if $identity }}
      - { name: identity, mountPath: /identity, readOnly: true }
      {{- end }}
volumes:
  - name: data
    persistentVolumeClaim: { claimName: data-{{ $node }} }
  - name: tmp
    emptyDir: {}
  {{- if $id }}
  # The token is valid only while the pod exists, so a job that was deleted on an unreachable machine cannot commit.
  - name: account
    projected:
      sources:
        - serviceAccountToken: { path: token }
        - configMap: { name: kube-root-ca.crt }
  {{- end }}
  {{- if $archive }}
  - name: archive
    persistentVolumeClaim: { claimName: {{ quote $archive }} }
  {{- end }}
  {{- if $identity }}
  - name: identity
    secret: { secretName: {{ quote $identity }}, defaultMode: 288 } # 0440
  {{- end }}
{{- end }}
{{- end }}
{{- end }}
