{{- if not .Values.existingSecret }}
{{- $old := lookup "v1" "Secret" .Release.Namespace (include "weir.name" .) | dig "data" dict -}}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "weir.name" . }}
  labels: {{- include "weir.labels" . | nindent 4 }}
data:
  cluster-keys: {{ get $old "cluster-keys" | default (randBytes 32 | b64enc) }}
  admin-token: {{ get $old "admin-token" | default (randAlphaNum 32 | b64enc) }}
  metrics-token: {{ get $old "metrics-token" | default (randAlphaNum 32 | b64enc) }}
{{- end }}
