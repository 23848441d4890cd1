{{/* The pod template of the voters or the read replicas. Takes the root context, plus `set` from balsa.sets. */}}
{{- define "balsa.nodePod" -}}
{{- $name := include "balsa.name" . }}
{{- $cluster := include "balsa.cluster" . | fromYaml }}
{{- $mode := include "balsa.mode" . | fromYaml }}
{{- $peers := list }}
{{- range until (int $cluster.founders) }}
  {{- $peers = append $peers (printf "%s-%d=%[1]s-%[2]d.%[1]s-peers:8001" $name .) }}
{{- end }}
{{- /* With fewer than three voters, waiting cannot save the majority. */}}
{{- $settings := dict "stopWaitMs" (lt (int .Values.replicas) 3 | ternary 0 300000) }}
{{- /* The kubelet has no certificate, so its probes need an address without TLS. */}}
{{- $_ := set $settings "healthListen" "[::]:9001" }}
{{- $_ := set $settings "insecure" $mode.insecure }}
{{- if $mode.tls }}
  {{- range $port := list "tls" "peerTls" }}
    {{- range $key, $file := dict "Cert" "tls.crt" "Key" "tls.key" "Ca" "ca.crt" }}
      {{- $_ := set $settings (print $port $key) (print "/tls/" $file) }}
    {{- end }}
  {{- end }}
  {{- $_ := set $settings "tlsClientAuth" $mode.clientAuth }}
  {{- $_ := set $settings "peerTlsShared" true }}
{{- end }}
{{- range $key, $value := .Values.settings }}{{ $_ := set $settings $key $value }}{{ end }}
{{- with .set -}}
metadata:
  labels:
    {{- merge (dict "app.kubernetes.io/name" .name) (include "balsa.labels" $ | fromYaml) $.Values.podLabels | toYaml | nindent 4 }}
  annotations:
    {{- merge (dict) ($.Values.podAnnotations | default dict) (dict "kubectl.kubernetes.io/default-container" "balsa") | toYaml | nindent 4 }}
spec:
  {{- include "balsa.pod" $ | nindent 2 }}
  {{- with include "balsa.serviceAccount" $ }}
  serviceAccountName: {{ quote . }}
  {{- end }}
  # After SIGTERM, a node waits until the majority can spare it, drains, and writes a checkpoint.
  terminationGracePeriodSeconds: {{ add (div (add $settings.stopWaitMs ($settings.drainMs | default 0)) 1000) 50 }}
  affinity:
    podAntiAffinity:
      {{- $isApart := and .isVoter (eq $.Values.spread.machines "required") }}
      requiredDuringSchedulingIgnoredDuringExecution:
        # A job's own rule already keeps nodes out. But the scheduler retries a pod when the job ends, rather than five
        # minutes later, only if all of the pod's terms match the job.
        - topologyKey: kubernetes.io/hostname
          labelSelector:
            matchExpressions:
              - { key: app.kubernetes.io/name, operator: In, values: [{{ if $isApart }}{{ .name }}, {{ end }}{{ $name }}-maintenance] }
      {{- if not $isApart }}
      preferredDuringSchedulingIgnoredDuringExecution:
        - weight: 100
          podAffinityTerm:
            topologyKey: kubernetes.io/hostname
            labelSelector:
              matchLabels: { app.kubernetes.io/name: {{ .name }} }
      {{- end }}
  topologySpreadConstraints:
    - maxSkew: 1
      topologyKey: topology.kubernetes.io/zone
      whenUnsatisfiable: {{ and .isVoter (eq $.Values.spread.zones "required") | ternary "DoNotSchedule" "ScheduleAnyway" }}
      labelSelector:
        matchLabels: { app.kubernetes.io/name: {{ .name }} }
  initContainers:
    # Makes the volume follow the latest restore or recovery.
    - name: volume
      {{- include "balsa.container" $ | nindent 6 }}
      command: {{ include "balsa.volumeCommand" $ }}
      args: [start]
      env:
        - name: BALSA_ID
          valueFrom: { fieldRef: { fieldPath: metadata.name } }
        - { name: BALSA_DATA, value: /data/balsa }
        {{- include "balsa.finishedTask" $ | nindent 8 }}
        {{- include "balsa.clientEnv" $ | nindent 8 }}
      resources: {{- toYaml $.Values.resources | nindent 8 }}
      terminationMessagePolicy: FallbackToLogsOnError
      volumeMounts:
        - { name: data, mountPath: /data }
        {{- if $mode.tls }}
        - { name: tls, mountPath: /tls, readOnly: true }
        {{- end }}
  containers:
    - name: balsa
      {{- include "balsa.container" $ | nindent 6 }}
      ports:
        - { name: clients, containerPort: 7001 }
        - { name: peers, containerPort: 8001 }
        - { name: health, containerPort: 9001 }
      envFrom:
        {{- with $.Values.archive.existingSecret }}
        - secretRef: { name: {{ quote . }} }
        {{- end }}
        - configMapRef: { name: {{ $name }}-cluster }
        - configMapRef: { name: {{ $name }}-bootstrap, optional: true }
      env:
        - name: BALSA_ID
          valueFrom: { fieldRef: { fieldPath: metadata.name } }
        - { name: BALSA_CLUSTER_NAME, value: {{ quote $cluster.clusterName }} }
        - { name: BALSA_PEERS, value: {{ join "," $peers | quote }} }
        - { name: BALSA_JOIN, value: {{ include "balsa.endpoints" $ | quote }} }
        - { name: BALSA_JOIN_AS, value: {{ ternary "voter" "learner" .isVoter }} }
        - { name: BALSA_SELF_REPAIR, value: 'on' }
        - { name: BALSA_VOTERS, value: {{ quote $.Values.replicas }} }
        - { name: BALSA_ADVERTISE, value: '$(BALSA_ID).{{ .name }}-peers.{{ $.Release.Namespace }}.svc:7001' }
        - { name: BALSA_PEER_ADVERTISE, value: '$(BALSA_ID).{{ .name }}-peers{{ if not .isVoter }}.{{ $.Release.Namespace }}.svc{{ end }}:8001' }
        # A subdirectory, so that it can be set aside, and because many file systems have a lost+found.
        - { name: BALSA_DATA, value: /data/balsa }
        {{- range $key, $value := $settings }}
        - { name: BALSA_{{ if hasPrefix "tls" $key }}SERVER_{{ end }}{{ snakecase $key | upper }}, value: {{ include "balsa.text" $value | quote }} }
        {{- end }}
        {{- include "balsa.clientEnv" $ | nindent 8 }}
        {{- range $key, $value := $.Values.archive.env }}
        - { name: {{ quote $key }}, value: {{ quote $value }} }
        {{- end }}
      # A node verifies its files before serving, which takes minutes with many gigabytes of data. Allow half an hour.
      startupProbe:
        httpGet: { port: health, path: /livez }
        periodSeconds: 2
        timeoutSeconds: 3
        failureThreshold: 900
      # Checks only that the process responds. A restart can neither restore a majority nor repair a disk.
      livenessProbe:
        httpGet: { port: health, path: /livez }
        periodSeconds: 10
        timeoutSeconds: 5
        failureThreshold: 6
      readinessProbe:
        httpGet: { port: health, path: /readyz }
        periodSeconds: 2
        timeoutSeconds: 3
        failureThreshold: 3
      resources: {{- toYaml $.Values.resources | nindent 8 }}
      volumeMounts:
        - { name: data, mountPath: /data }
        - { name: tmp, mountPath: /tmp }
        {{- if $mode.tls }}
        - { name: tls, mountPath: /tls, readOnly: true }
        {{- end }}
        {{- if and .isVoter $.Values.archive.existingClaim }}
        - { name: archive, mountPath: /archive }
        {{- end }}
  volumes:
    - name: tmp
      emptyDir: { medium: Memory, sizeLimit: 16Mi }
    {{- if $mode.tls }}
    {{- include "balsa.tlsVolume" $ | nindent 4 }}
    {{- end }}
    {{- if and .isVoter $.Values.archive.existingClaim }}
    - name: archive
      persistentVolumeClaim: { claimName: {{ quote $.Values.archive.existingClaim }} }
    {{- end }}
{{- end }}
{{- end }}
