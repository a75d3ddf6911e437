{{- $name := include "pointsman.name" . -}}
{{- $labels := include "pointsman.labels" . | fromYaml -}}
{{- if .Values.serviceMonitor.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  labels: {{- merge dict $labels .Values.serviceMonitor.labels | toYaml | nindent 4 }}
spec:
  # The alert PointsmanDown needs a job whose name contains "pointsman".
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels:
      {{- include "pointsman.selector" . | nindent 6 }}
      app.kubernetes.io/component: status
  endpoints:
    {{- $endpoint := dict "port" "http" "scheme" (include "pointsman.scheme" .) "honorLabels" true }}
    # Without honorLabels the operator's label `service` would replace that of the metrics, which alerts use.
    - {{ merge $endpoint .Values.serviceMonitor.endpoint | toYaml | nindent 6 | trim }}
{{- end }}
{{- if .Values.prometheusRule.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  labels: {{- merge dict $labels .Values.prometheusRule.labels | toYaml | nindent 4 }}
spec: {{- .Files.Get "files/alerts.yml" | nindent 2 }}
{{- end }}
{{- if .Values.dashboard.enabled }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-dashboard
  labels: {{- merge dict $labels .Values.dashboard.labels | toYaml | nindent 4 }}
data:
  pointsman.json: {{ .Files.Get "files/dashboard.json" | toJson }}
{{- end }}
