{{/* The name of the StatefulSet, and the prefix of all other names. */}}
{{- define "pointsman.name" -}}
{{- .Values.fullnameOverride | default .Release.Name -}}
{{- end -}}

{{- define "pointsman.selector" -}}
app.kubernetes.io/name: pointsman
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "pointsman.ownLabels" -}}
{{ include "pointsman.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version }}
{{- end -}}

{{/* The chart's own labels take precedence, because selectors use them. */}}
{{- define "pointsman.labels" -}}
{{- merge (include "pointsman.ownLabels" . | fromYaml) (.Values.commonLabels | default dict) | toYaml -}}
{{- end -}}

{{- define "pointsman.serviceAccount" -}}
{{- .Values.serviceAccount.name | default (include "pointsman.name" .) | quote -}}
{{- end -}}

{{- define "pointsman.mountsToken" -}}
{{- or .Values.rbac.watch .Values.serviceAccount.mountToken (not (empty (.Values.cloudnativePG).clusters)) -}}
{{- end -}}

{{- define "pointsman.image" -}}
{{- with .Values.image -}}
{{- if .digest }}{{ .repository }}@{{ .digest }}{{ else }}{{ .repository }}:{{ .tag | default $.Chart.AppVersion }}{{ end -}}
{{- end -}}
{{- end -}}
