apiVersion: v1
kind: Service
metadata:
  name: {{ include "weir.name" . }}
  labels: {{- include "weir.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  {{- if ne .Values.service.type "ClusterIP" }}
  externalTrafficPolicy: {{ .Values.service.externalTrafficPolicy }}
  {{- end }}
  {{- with .Values.service.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{- toYaml . | nindent 4 }}
  {{- end }}
  selector: {{- include "weir.selector" . | nindent 4 }}
  ports:
    {{- range include "weir.ports" . | fromYamlArray }}
    - {name: {{ .name }}, port: {{ .servicePort }}, targetPort: {{ .name }}, protocol: {{ .protocol }}}
    {{- else }}{{ fail "ports is empty: viewers need at least one" }}
    {{- end }}
---
# The admin API has a Service of its own, so that a load balancer never exposes it.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "weir.name" . }}-admin
  labels: {{- include "weir.labels" . | nindent 4 }}
    app.kubernetes.io/component: admin
spec:
  selector: {{- include "weir.selector" . | nindent 4 }}
  ports:
    - {name: admin, port: 9090, targetPort: admin}
---
# The seeds for gossip. Pods are listed before they are ready, because they get ready only after they have joined.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "weir.name" . }}-peers
  labels: {{- include "weir.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "weir.selector" . | nindent 4 }}
  ports:
    - {name: gossip, port: 7946, appProtocol: tcp}
    - {name: gossip-udp, port: 7946, protocol: UDP}
