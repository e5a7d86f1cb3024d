{{- with .Values.autoscaling }}
{{- if .enabled }}
{{- if not (or .viewersPerPod .egressMbitPerPod) }}
  {{- fail "autoscaling needs a target: set viewersPerPod or egressMbitPerPod" }}
{{- end -}}
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: {{ include "weir.name" $ }}
  labels: {{- include "weir.labels" $ | nindent 4 }}
spec:
  scaleTargetRef:
    apiVersion: apps/v1
    kind: {{ include "weir.kind" $ }}
    name: {{ include "weir.name" $ }}
  minReplicas: {{ .minReplicas }}
  maxReplicas: {{ .maxReplicas }}
  behavior: {{- toYaml .behavior | nindent 4 }}
  metrics:
    {{- with .viewersPerPod }}
    - type: Pods
      pods:
        metric: {name: weir_admission_viewers}
        target: {type: AverageValue, averageValue: "{{ int . }}"}
    {{- end }}
    {{- with .egressMbitPerPod }}
    - type: Pods
      pods:
        metric: {name: weir_front_sent_bits_per_second}
        target: {type: AverageValue, averageValue: {{ int . }}M}
    {{- end }}
{{- end }}
{{- end }}
