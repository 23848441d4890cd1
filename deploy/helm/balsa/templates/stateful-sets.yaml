{{- range (include "balsa.sets" . | fromYaml).sets }}
{{- $pod := include "balsa.nodePod" (set (pick $ "Values" "Release" "Chart" "Files") "set" .) }}
{{- $podHash := fromYaml $pod | toJson | sha256sum | trunc 16 }}
{{- if .isVoter }}{{ include "balsa.checkRollout" (dict "root" $ "podHash" $podHash) }}{{ end }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .name }}
  labels:
    app.kubernetes.io/name: {{ .name }}
    {{- include "balsa.labels" $ | nindent 4 }}
  annotations:
    balsa/pod-hash: {{ quote $podHash }}
    {{- if and $.Values.maintenance.task (include "balsa.installedMode" $ | fromYaml).isOpenRelease }}
    # No node runs the new release during this task.
    balsa/open-release: "true"
    {{- end }}
spec:
  serviceName: {{ .name }}-peers
  replicas: {{ if $.Values.maintenance.task }}0{{ else }}{{ .size }}{{ end }}
  # Start all pods together, because the first would never become ready alone. Updates still roll one pod at a time.
  podManagementPolicy: Parallel
  minReadySeconds: {{ $.Values.minReadySeconds }}
  updateStrategy: { type: {{ $.Values.updateStrategy | default "RollingUpdate" }} }
  # `kubectl scale` does not remove members, so the cluster may still need these volumes for its majority.
  persistentVolumeClaimRetentionPolicy: { whenDeleted: Retain, whenScaled: Retain }
  selector:
    matchLabels: { app.kubernetes.io/name: {{ .name }} }
  template: {{- $pod | nindent 4 }}
  volumeClaimTemplates:
    - metadata: { name: data }
      spec: {{- include "balsa.claim" $ | nindent 8 }}
{{- end }}
