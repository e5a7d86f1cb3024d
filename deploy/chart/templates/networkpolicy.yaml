{{- if .Values.networkPolicy.enabled -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "weir.name" $ }}
  labels: {{- include "weir.labels" $ | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "weir.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {{- include "weir.selector" . | nindent 14 }}
    - ports:
        {{- range include "weir.ports" . | fromYamlArray }}
        - {port: {{ .port }}, protocol: {{ .protocol }}}
        {{- end }}
        {{- if .Values.webrtc.enabled }}
        - {port: {{ .Values.webrtc.port }}, protocol: UDP}
        - {port: {{ .Values.webrtc.port }}, protocol: TCP}
        {{- end }}
      {{- with .Values.networkPolicy.viewers }}
      from: {{- toYaml . | nindent 8 }}
      {{- end }}
    {{- with .Values.networkPolicy.admin }}
    - ports: [{port: 9090, protocol: TCP}]
      from: {{- toYaml . | nindent 8 }}
    {{- end }}
    {{- with .Values.networkPolicy.agents }}
    - ports: [{port: 7946, protocol: TCP}, {port: 7946, protocol: UDP}]
      from: {{- toYaml . | nindent 8 }}
    {{- end }}
{{- end }}
