{{/* What the hooks make true in the cluster, as JSON. */}}
{{- define "balsa.plan" -}}
{{- $name := include "balsa.name" . -}}
{{- $sizes := dict $name .Values.replicas (printf "%s-read" $name) .Values.readReplicas -}}
{{- $plan := dict "name" $name "sizes" $sizes "auth" (include "balsa.mode" . | fromYaml).auth "archive" (pick .Values.archive "target" "keep" "lag" "encryptTo" "unencrypted") -}}
{{- with .Values.auth.serviceAccounts }}{{ $_ := set $plan "issuer" (dict "accounts" . "audience" ($.Values.auth.audience | default "balsa")) }}{{ end -}}
{{- toJson $plan -}}
{{- end }}

{{/*
Helm replaces a job with the same name, but `kubectl apply` cannot change one, so an offline rendering names jobs by
their content. Takes { root, name, spec }.
*/}}
{{- define "balsa.jobName" -}}
{{- if and (kindIs "bool" .root.Values.bootstrap) (not (include "balsa.cluster" .root | fromYaml).isOnline) -}}
{{ trunc 54 .name | trimSuffix "-" }}-{{ sha256sum .spec | trunc 8 }}
{{- else -}}
{{ .name }}
{{- end -}}
{{- end }}

{{/* A pod that runs a task of files/hook.mjs. Takes { root, task }. */}}
{{- define "balsa.hookPod" -}}
{{- $task := .task -}}
{{- with .root -}}
{{- $plan := include "balsa.plan" . | fromJson -}}
{{- $_ := set $plan "isShrinking" (include "balsa.cluster" . | fromYaml).isShrinking -}}
{{ include "balsa.pod" . }}
restartPolicy: Never
containers:
  - name: balsa
    {{- include "balsa.container" . | nindent 4 }}
    command: [node, --input-type=module, -e, {{ .Files.Get "files/hook.mjs" | toJson }}]
    args: [{{ $task }}, {{ toJson $plan | toJson }}]
    env: {{- include "balsa.clientEnv" . | nindent 6 }}
    resources:
      requests: { cpu: 100m, memory: 128Mi }
      limits: { memory: 256Mi }
    terminationMessagePolicy: FallbackToLogsOnError
{{- if (include "balsa.mode" . | fromYaml).tls }}
    volumeMounts:
      - { name: tls, mountPath: /tls, readOnly: true }
volumes: {{- include "balsa.tlsVolume" . | nindent 2 }}
{{- end }}
{{- end }}
{{- end }}

{{/* A hook that runs such a pod. If it fails, it is kept for ten minutes. Takes { root, task, events, weight }. */}}
{{- define "balsa.hookJob" -}}
{{- $name := include "balsa.name" .root -}}
{{- $spec := include "balsa.hookPod" . -}}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "balsa.jobName" (dict "root" .root "spec" $spec "name" (printf "%s-%s" $name .task)) }}
  labels: {{- include "balsa.labels" .root | nindent 4 }}
  annotations:
    helm.sh/hook: {{ .events }}
    helm.sh/hook-weight: {{ quote .weight }}
    helm.sh/hook-output-log-policy: hook-failed
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 0
  # A pod that cannot start must not carry out an outdated plan much later.
  activeDeadlineSeconds: 900
  ttlSecondsAfterFinished: 600
  # An eviction is not a failure of the task.
  podFailurePolicy:
    rules:
      - action: Ignore
        onPodConditions: [{ type: DisruptionTarget, status: 'True' }]
  template:
    metadata:
      labels: { app.kubernetes.io/name: {{ $name }}-hook }
    spec: {{- $spec | nindent 6 }}
{{- end }}
