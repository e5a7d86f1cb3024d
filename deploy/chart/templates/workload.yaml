{{- $name := include "weir.name" . }}
{{- $ports := include "weir.ports" . | fromYamlArray }}
{{- $disk := .Values.diskCache }}
{{- $timeshift := .Values.timeshift }}
{{- $hasMediaVolume := or $disk.enabled $timeshift.enabled }}
{{- $isStateful := eq (include "weir.kind" .) "StatefulSet" }}
{{- $claims := dict "data" $disk "timeshift" $timeshift }}
{{- if not $hasMediaVolume }}{{ $claims = dict "weir-state" (default dict .Values.stateVolume) }}{{ end }}
{{- $drain := .Values.drain }}
{{- $webrtc := .Values.webrtc }}
{{- $repository := required "set image.repository to where you pushed the image" .Values.image.repository }}
{{- $tag := required "set image.tag to the image's version" .Values.image.tag -}}
apiVersion: apps/v1
kind: {{ include "weir.kind" . }}
metadata:
  name: {{ $name }}
  labels: {{- include "weir.labels" . | nindent 4 }}
spec:
  {{- if not .Values.autoscaling.enabled }}
  replicas: {{ .Values.replicas }}
  {{- end }}
  minReadySeconds: {{ .Values.rollout.minReadySeconds }}
  selector:
    matchLabels: {{- include "weir.selector" . | nindent 6 }}
  {{- if $isStateful }}
  serviceName: {{ $name }}-peers
  podManagementPolicy: Parallel
  volumeClaimTemplates:
    {{- range $claim, $volume := $claims }}
    {{- if $volume.enabled }}
    - metadata: {name: {{ $claim }}}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: {{ int $volume.sizeGiB }}Gi}}
        {{- if kindIs "string" $volume.storageClassName }}
        storageClassName: {{ quote $volume.storageClassName }}
        {{- end }}
    {{- end }}
    {{- end }}
  {{- else if or .Values.hostNetwork .Values.webrtc.enabled }}
  {{- /* The new pod may need the ports of the old one's node, and so has to wait for its drain. */}}
  strategy: {rollingUpdate: {maxSurge: 0, maxUnavailable: 1}}
  progressDeadlineSeconds: {{ add $drain.preStopSeconds $drain.delaySeconds $drain.timeoutSeconds 600 }}
  {{- else }}
  strategy: {rollingUpdate: {maxSurge: {{ .Values.rollout.maxSurge }}, maxUnavailable: 0}}
  {{- end }}
  template:
    metadata:
      labels: {{- include "weir.selector" . | nindent 8 }}
        {{- with .Values.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
      annotations:
        checksum/config: {{ include "weir.restartChecksum" . | quote }}
        {{- $evict := "cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes" }}
        {{- if not (or $isStateful (hasKey .Values.podAnnotations $evict)) }}
        {{ $evict }}: weir-state
        {{- end }}
        {{- with .Values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ add $drain.preStopSeconds $drain.delaySeconds $drain.timeoutSeconds 10 }}
      securityContext: {{- toYaml .Values.podSecurityContext | nindent 8 }}
      {{- if .Values.hostNetwork }}
      hostNetwork: true
      dnsPolicy: ClusterFirstWithHostNet
      {{- end }}
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ quote . }}
        {{- end }}
      {{- end }}
      {{- range $key := list "priorityClassName" "nodeSelector" "tolerations" "affinity" "topologySpreadConstraints" }}
      {{- with get $.Values $key }}{{ dict $key . | toYaml | nindent 6 }}{{ end }}
      {{- end }}
      {{- if not .Values.topologySpreadConstraints }}
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "weir.selector" . | nindent 14 }}
      {{- end }}
      containers:
        {{- /* Helm 3 and kubectl merge ports by number, and so lose one of WebRTC's two. A new name prevents that. */}}
        - name: weir{{ if $webrtc.enabled }}-webrtc-{{ int $webrtc.port }}{{ end }}
          image: {{ print $repository ":" $tag | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - -config=/etc/weir/weir.yaml
            - -config.watch
            - -admin=:9090
            {{- range list "rtsp" "http" }}
            {{- if not (get $.Values.ports .) }}
            - -{{ . }}=
            {{- end }}
            {{- end }}
            {{- range $ports }}
            {{- if .flag }}
            - -{{ .flag }}=:{{ .port }}
            {{- end }}
            {{- end }}
            {{- if $webrtc.enabled }}
            - -webrtc=:{{ int $webrtc.port }}
            - {{ print "-webrtc.address=" $webrtc.address | quote }}
            {{- end }}
            - -cluster.listen=:7946
            - -cluster.advertise=$(POD_IP)
            - -cluster.name=$(POD_NAME)
            - -cluster.join={{ $name }}-peers
            - -cluster.key-file=/run/weir/keys/cluster-keys
            - -drain.delay={{ int $drain.delaySeconds }}s
            - -drain.timeout={{ int $drain.timeoutSeconds }}s
            {{- if .Values.tlsSecret }}
            - -tls.cert=/run/weir/tls/tls.crt
            - -tls.key=/run/weir/tls/tls.key
            {{- else if or .Values.ports.https .Values.ports.rtsps .Values.ports.rtmps }}
            {{- fail "the ports https, rtsps and rtmps need tlsSecret" }}
            {{- end }}
            {{- if $disk.enabled }}
            - -cache.dir=/var/lib/weir/cache
            - -cache.disk={{ div (mul $disk.sizeGiB 1024 9) 10 }}MiB
            {{- end }}
            {{- if $timeshift.enabled }}
            - -timeshift.dir=/var/lib/weir-timeshift/recordings
            - -timeshift.disk={{ div (mul $timeshift.sizeGiB 1024 9) 10 }}MiB
            {{- end }}
          env:
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            {{- if $webrtc.enabled }}
            - name: NODE_IPS
              valueFrom: {fieldRef: {fieldPath: status.hostIPs}}
            - name: NODE_NAME
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            {{- end }}
            - name: WEIR_ADMIN_TOKEN
              valueFrom: {secretKeyRef: {name: {{ include "weir.secretName" . }}, key: admin-token}}
            - name: WEIR_ADMIN_METRICS_TOKEN
              valueFrom: {secretKeyRef: {name: {{ include "weir.secretName" . }}, key: metrics-token}}
            {{- with .Values.env }}{{ toYaml . | nindent 12 }}{{ end }}
          {{- with .Values.envFrom }}
          envFrom: {{- toYaml . | nindent 12 }}
          {{- end }}
          ports:
            {{- range $ports }}
            - {name: {{ .name }}, containerPort: {{ .port }}, protocol: {{ .protocol }}}
            {{- end }}
            {{- if $webrtc.enabled }}
            {{- range $name, $protocol := dict "webrtc" "UDP" "webrtc-tcp" "TCP" }}
            - {name: {{ $name }}, containerPort: {{ $webrtc.port }}, hostPort: {{ $webrtc.port }}, protocol: {{ $protocol }}}
            {{- end }}
            {{- end }}
            - {name: admin, containerPort: 9090}
            - {name: gossip, containerPort: 7946}
            - {name: gossip-udp, containerPort: 7946, protocol: UDP}
          startupProbe:
            httpGet: {path: /livez, port: admin}
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 120
          livenessProbe:
            httpGet: {path: /livez, port: admin}
            periodSeconds: 10
            timeoutSeconds: 10
            # A frozen process ignores SIGTERM, and its viewers would hang for the pod's whole grace period.
            terminationGracePeriodSeconds: 5
          readinessProbe:
            httpGet:
              path: /readyz{{ with .Values.readiness.exclude }}?exclude={{ join "&exclude=" . }}{{ end }}
              port: admin
            periodSeconds: 2
            timeoutSeconds: 4
            failureThreshold: 2
          {{- if $drain.preStopSeconds }}
          lifecycle:
            preStop: {sleep: {seconds: {{ $drain.preStopSeconds }}}}
          {{- end }}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext: {{- toYaml .Values.securityContext | nindent 12 }}
          {{- /* Whole directories, because the kubelet does not update a subPath. */}}
          volumeMounts:
            - {name: config, mountPath: /etc/weir, readOnly: true}
            - {name: keys, mountPath: /run/weir/keys, readOnly: true}
            {{- if $disk.enabled }}
            - {name: data, mountPath: /var/lib/weir}
            {{- end }}
            {{- if $timeshift.enabled }}
            - {name: timeshift, mountPath: /var/lib/weir-timeshift}
            {{- end }}
            {{- if not $hasMediaVolume }}
            - {name: weir-state, mountPath: /var/lib/weir-state}
            {{- end }}
            {{- if .Values.tlsSecret }}
            - {name: tls, mountPath: /run/weir/tls, readOnly: true}
            {{- end }}
            {{- with .Values.volumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
      volumes:
        - name: config
          configMap: {name: {{ $name }}}
        - name: keys
          secret:
            secretName: {{ include "weir.secretName" . }}
            items: [{key: cluster-keys, path: cluster-keys}]
            defaultMode: 0440
        {{- if not $isStateful }}
        - {name: weir-state, emptyDir: {}}
        {{- end }}
        {{- with .Values.tlsSecret }}
        - name: tls
          secret: {secretName: {{ quote . }}, defaultMode: 0440}
        {{- end }}
        {{- with .Values.volumes }}{{ toYaml . | nindent 8 }}{{ end }}
