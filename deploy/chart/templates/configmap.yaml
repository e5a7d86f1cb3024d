{{- $flags := include "weir.flags" . | fromJson }}

{{- /* The command line would silently override these. */}}
{{- $owners := dict "rtsp" "ports" "http" "ports" "cache.dir" "diskCache" "cache.disk" "diskCache"
  "timeshift.dir" "timeshift" "timeshift.disk" "timeshift" "webrtc" "webrtc" "webrtc.address" "webrtc"
  "drain.delay" "drain" "drain.timeout" "drain"
  "admin.token" "existingSecret" "admin.metrics-token" "existingSecret" "cluster.key-file" "existingSecret" }}
{{- range include "weir.ports" . | fromYamlArray }}{{ $_ := set $owners .flag "ports" }}{{ end }}
{{- range $flag, $_ := $flags }}
  {{- if hasKey $owners $flag }}
    {{- fail (printf "config cannot set %s: use the value %s" $flag (get $owners $flag)) }}
  {{- else if regexMatch `^(admin|cluster\.(listen|advertise|name))$` $flag }}
    {{- fail (printf "config cannot set %s: the chart sets it for each pod" $flag) }}
  {{- end }}
{{- end }}

{{- /* Only the operator can weigh lost revocations against a StatefulSet. */}}
{{- $hasLinks := or (get $flags "admission.keys") (get $flags "admission.jwt") }}
{{- range .Values.env }}
  {{- $hasLinks = or $hasLinks (has .name (list "WEIR_ADMISSION_KEYS" "WEIR_ADMISSION_JWT")) }}
{{- end }}
{{- $isDecided := or (kindIs "bool" (.Values.stateVolume).enabled) (eq (include "weir.kind" .) "StatefulSet") }}
{{- if and $hasLinks (not $isDecided) }}
  {{- fail (print "with signed links, set stateVolume.enabled: true keeps revocations on a volume and makes the "
    "workload a StatefulSet; false loses them if all pods are deleted at once") }}
{{- end }}

{{- /* A cluster's label may have 64 bytes. */}}
{{- $label := print .Release.Namespace "." .Release.Name }}
{{- if gt (len $label) 64 }}
  {{- $label = sha256sum $label }}
{{- end }}
{{- $defaults := dict "origin.dns-interval" "2s" "origin.optional" true
  "cluster.require-tls" true "cluster.label" $label }}
{{- if .Values.diskCache.enabled }}
  {{- $_ := set $defaults "source-file" "/var/lib/weir/sources" }}
{{- else if .Values.timeshift.enabled }}
  {{- $_ := set $defaults "source-file" "/var/lib/weir-timeshift/sources" }}
{{- else }}
  {{- $_ := set $defaults "source-file" "/var/lib/weir-state/sources" }}
{{- end }}
{{- if not .Values.hostNetwork }}
  {{- /* A Service would send RTP to another pod than the one that has the RTSP session. */}}
  {{- $defaults = merge $defaults (dict "splitter.udp" "" "passthrough.udp" "") }}
{{- end }}
{{- range $flag, $_ := $flags }}{{ $_ = unset $defaults $flag }}{{ end -}}

apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "weir.name" . }}
  labels: {{- include "weir.labels" . | nindent 4 }}
data:
  weir.yaml: |
    {{- with $defaults }}{{ toYaml . | nindent 4 }}{{ end }}
    {{- with .Values.config }}{{ toYaml . | nindent 4 }}{{ end }}
