# One ConfigMap, so that the kubelet replaces all files at once.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "pointsman.name" . }}
  labels: {{- include "pointsman.labels" . | nindent 4 }}
data:
  pointsman.yaml: {{ toJson .Values.config }}
  {{- range $name, $text := .Values.files }}
  {{- if kindIs "string" $text }}
  {{ quote $name }}: {{ toJson $text }}
  {{- end }}
  {{- end }}
