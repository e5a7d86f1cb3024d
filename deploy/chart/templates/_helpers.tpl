{{/* The name of the release's objects. It leaves room for their suffixes, and for a StatefulSet's revision hash. */}}
{{- define "weir.name" -}}
{{- $name := ternary .Release.Name (print .Release.Name "-weir") (contains "weir" .Release.Name) | replace "." "-" }}
{{- if gt (len $name) 52 }}{{ trunc 43 $name }}-{{ sha256sum $name | trunc 8 }}{{ else }}{{ $name }}{{ end }}
{{- end }}

{{- define "weir.secretName" -}}
{{ .Values.existingSecret | default (include "weir.name" .) }}
{{- end }}

{{- define "weir.selector" -}}
app.kubernetes.io/name: weir
app.kubernetes.io/instance: {{ quote .Release.Name }}
{{- end }}

{{- define "weir.labels" -}}
{{ include "weir.selector" . }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version | replace "+" "_" }}
{{- end }}

{{/* The enabled entries of .Values.ports, with their defaults filled in. */}}
{{- define "weir.ports" -}}
{{- range $name, $entry := .Values.ports }}
{{- if $entry }}
- name: {{ $name }}
  port: {{ $entry.port }}
  servicePort: {{ $entry.servicePort | default $entry.port }}
  protocol: {{ $entry.protocol | default "TCP" }}
  flag: {{ dig "flag" $name $entry | quote }}
{{- end }}
{{- end }}
{{- end }}

{{/* .Values.config with dotted keys, as JSON. A map whose keys are paths is the value of one flag, such as source. */}}
{{- define "weir.flags" -}}
{{- $flags := dict }}
{{- range $key, $value := .Values.config }}
  {{- if kindIs "map" $value }}
    {{- range $inner, $innerValue := $value }}
      {{- if hasPrefix "/" $inner }}
        {{- $_ := set $flags $key $value }}
      {{- else }}
        {{- $_ := set $flags (print $key "." $inner) $innerValue }}
      {{- end }}
    {{- end }}
  {{- else }}
    {{- $_ := set $flags $key $value }}
  {{- end }}
{{- end }}
{{- toJson $flags }}
{{- end }}

{{/* A hash of the flags that are not known to reload, and of the chart's version, which stands for its defaults. */}}
{{- define "weir.restartChecksum" -}}
{{- $flags := include "weir.flags" . | fromJson }}
{{- $reloads := `^(origin(\.bandwidth)?|source|push|abr|rule|m3u|timeshift(\.export)?|log\.level|admission\..*|cache\.(media|stalled-playlist|prefetch|cookies))$` }}
{{- $restarts := `^admission\.(ban|cluster)$` }}
{{- range $key := keys $flags }}
  {{- if and (regexMatch $reloads $key) (not (regexMatch $restarts $key)) }}
    {{- $_ := unset $flags $key }}
  {{- end }}
{{- end }}
{{- print .Chart.Version (toJson $flags) | sha256sum }}
{{- end }}

{{/* The kind of the workload. stateVolume is missing after an upgrade with --reuse-values. */}}
{{- define "weir.kind" -}}
{{- if or .Values.diskCache.enabled .Values.timeshift.enabled (.Values.stateVolume).enabled }}StatefulSet
{{- else }}Deployment{{ end }}
{{- end }}
