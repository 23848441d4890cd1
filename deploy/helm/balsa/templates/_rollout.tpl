{{/*
Refuses a change to the voters' pods that a rolling update cannot finish safely. Takes { root, podHash }.

Up to 1.36, Kubernetes replaces the highest ordinal first, whichever pods are down, and continues only once the new pod is
ready. From 1.37, or with the feature gate MaxUnavailableStatefulSet, it first deletes all unavailable pods together,
including those that have been ready for less than minReadySeconds. A change must be safe in both.
*/}}
{{- define "balsa.checkRollout" -}}
{{- $podHash := .podHash -}}
{{- with .root -}}
{{- $name := include "balsa.name" . -}}
{{- $live := lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
{{- $size := min (dig "spec" "replicas" 0 $live) .Values.replicas | int -}}
{{- $startsRollout := or (ne $podHash (dig "metadata" "annotations" "balsa/pod-hash" "" $live)) (eq (dig "spec" "updateStrategy" "type" "" $live) "OnDelete") -}}
{{- if and $startsRollout (gt $size 1) (not .Values.maintenance.task) (ne (toString .Values.updateStrategy) "OnDelete") -}}
  {{- $down := list -}}
  {{- $unavailable := list -}}
  {{- $firstToStop := "" -}}
  {{- $staysDown := list -}}
  {{- range until $size -}}
    {{- $podName := printf "%s-%d" $name . -}}
    {{- $pod := lookup "v1" "Pod" $.root.Release.Namespace $podName -}}
    {{- $isReady := false -}}
    {{- $isAvailable := false -}}
    {{- range dig "status" "conditions" list $pod -}}
      {{- if and (eq .type "Ready") (eq .status "True") (not $pod.metadata.deletionTimestamp) -}}
        {{- $isReady = true -}}
        {{- $seconds := sub now.Unix (toDate "2006-01-02T15:04:05Z07:00" .lastTransitionTime).Unix -}}
        {{- $isAvailable = or (not $.root.Values.minReadySeconds) (gt $seconds (int64 $.root.Values.minReadySeconds)) -}}
      {{- end -}}
    {{- end -}}
    {{- if not $isAvailable }}{{ $unavailable = append $unavailable $podName }}{{ end -}}
    {{- if $isReady }}{{ $firstToStop = $podName }}{{ $staysDown = $down }}{{ else }}{{ $down = append $down $podName }}{{ end -}}
  {{- end -}}

  {{- $kubectl := print "kubectl -n " .Release.Namespace -}}
  {{- if not $firstToStop -}}
    {{- fail (printf "no voter is ready, so a rolling update could replace one pod and then wait forever. Stop all of them, which keeps the data:\n  %s scale statefulset %s --replicas=0\nThen repeat this command, with --force-conflicts in Helm 4." $kubectl $name) -}}
  {{- else if and $staysDown (le (mul 2 (sub $size (add1 (len $staysDown)))) $size) -}}
    {{- $pods := join " " $down -}}
    {{- fail (printf "a rolling update would stop %s while the majority depends on it. Not ready: %s. Try again once all pods are ready. If this change is what they need, repeat this command with `--no-hooks --set updateStrategy=OnDelete`, and then run:\n  %s delete pod %[2]s\n  %[3]s wait --for=jsonpath={.status.readyReplicas}=%d statefulset/%s --timeout=30m\n  helm upgrade %s CHART -n %s --reuse-values --set updateStrategy=RollingUpdate" $firstToStop $pods $kubectl (int .Values.replicas) $name .Release.Name .Release.Namespace) -}}
  {{- else if and (gt (len $unavailable) 1) (ge (mul 2 (len $unavailable)) $size) -}}
    {{- fail (printf "a rolling update could stop %s together, which would cost the majority. Try again once they have been ready for minReadySeconds (%d)" (join ", " $unavailable) (int .Values.minReadySeconds)) -}}
  {{- end -}}
{{- end -}}
{{- end -}}
{{- end }}
