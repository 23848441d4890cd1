{{- /* One job per volume. Helm runs them one at a time, the chosen node's first, and stops at the first failure. */ -}}
{{- with $task := .Values.maintenance.task }}
{{- $name := include "balsa.name" $ }}
{{- $cluster := include "balsa.cluster" $ | fromYaml }}
{{- $voters := list }}
{{- range until (int $.Values.replicas) }}{{ $voters = append $voters (printf "%s-%d" $name .) }}{{ end }}
{{- $nodes := $cluster.nodes }}
{{- if not $cluster.isOnline }}
  {{- $nodes = $voters }}
  {{- range until (int $.Values.readReplicas) }}{{ $nodes = append $nodes (printf "%s-read-%d" $name .) }}{{ end }}
{{- end }}
{{- $chosen := "" }}
{{- if has $task (list "recover" "restore") }}
  {{- $chosen = $.Values.maintenance.node | default (eq $task "restore" | ternary (first $voters) "") }}
  {{- if not (and (has $chosen $voters) (has $chosen $nodes)) }}
    {{- fail (printf "maintenance.node must be one of %s, and have a volume claim" (join ", " $voters)) }}
  {{- end }}
{{- end }}
{{- if and (eq $task "restore") (not $.Values.maintenance.source) }}
  {{- fail "maintenance.source is missing: set it to a backup file or an archive" }}
{{- end }}
{{- /* `stop` has a single job without a volume, which makes Helm wait until the nodes are gone. */}}
{{- range $node := eq $task "stop" | ternary (list "") $nodes }}
{{- $step := or (not $chosen) (eq $node $chosen) | ternary $task "clear" }}
{{- $identity := and (eq $step "restore") $.Values.maintenance.identitySecret }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $node | default $name }}-maintenance
  labels: {{- include "balsa.labels" $ | nindent 4 }}
  annotations:
    helm.sh/hook: post-upgrade
    helm.sh/hook-weight: {{ eq $step "clear" | ternary "2" "1" | quote }}
    helm.sh/hook-output-log-policy: hook-succeeded,hook-failed
    helm.sh/hook-delete-policy: before-hook-creation{{ if ne $step "inspect" }},hook-succeeded{{ end }}
spec:
  backoffLimit: 0
  # Even a finished pod keeps its claim from being deleted.
  ttlSecondsAfterFinished: 600
  template:
    metadata:
      labels: { app.kubernetes.io/name: {{ $name }}-maintenance }
    spec:
      {{- include "balsa.pod" $ | nindent 6 }}
      {{- with and (eq $step "restore") (include "balsa.serviceAccount" $) }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      restartPolicy: Never
      affinity:
        podAntiAffinity:
          # All machines share this topology, so a job and a node never run at the same time, anywhere.
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/os
              labelSelector:
                matchExpressions:
                  - { key: app.kubernetes.io/name, operator: In, values: [{{ $name }}, {{ $name }}-read] }
      containers:
        - {{- include "balsa.container" $ | nindent 10 }}
          command: [sh, -c, {{ $.Files.Get "files/maintenance.sh" | toJson }}, maintenance]
          args:
            - {{ $step }}
            {{- if eq $step "restore" }}
            {{- range prepend (splitList " " $.Values.maintenance.options | compact) $.Values.maintenance.source }}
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
            - { name: RESTORED_NAME, value: {{ printf "%s-restored" $cluster.clusterName | quote }} }
            {{- range $key, $value := $.Values.archive.env }}
            - { name: {{ quote $key }}, value: {{ quote $value }} }
            {{- end }}
          {{- with $.Values.archive.existingSecret }}
          envFrom:
            - secretRef: { name: {{ quote . }} }
          {{- end }}
          resources: {{- toYaml $.Values.resources | nindent 12 }}
          terminationMessagePolicy: FallbackToLogsOnError
      {{- if $node }}
      {{- $archive := and (eq $step "restore") $.Values.archive.existingClaim }}
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: tmp, mountPath: /tmp }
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
