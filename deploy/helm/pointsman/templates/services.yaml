{{- $name := include "pointsman.name" . -}}
{{- $ports := include "pointsman.ports" . | fromYamlArray -}}
{{- $service := .Values.service -}}
{{- $labels := include "pointsman.labels" . | fromYaml -}}
# Status, metrics and the API, for inside the cluster.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-status
  labels: {{- merge (dict "app.kubernetes.io/component" "status") $labels | toYaml | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "pointsman.selector" . | nindent 4 }}
  ports:
    {{- range $ports }}
    {{- if not .isDns }}
    - {name: {{ .name }}, port: {{ .port }}, targetPort: {{ .name }}}
    {{- end }}
    {{- end }}
{{- range $nth := until (int .Values.replicas) }}
{{- $site := dict }}
{{- if lt $nth (len $service.sites) }}{{ $site = index $service.sites $nth }}{{ end }}
---
# Each site has its own address, so that a resolver can try another site.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-dns-{{ $nth }}
  labels: {{- merge (dict "app.kubernetes.io/component" "dns") $labels ($service.labels | default dict) | toYaml | nindent 4 }}
  {{- with merge dict ($site.annotations | default dict) $service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ $service.type }}
  {{- if ne $service.type "ClusterIP" }}
  externalTrafficPolicy: {{ $service.externalTrafficPolicy }}
  {{- end }}
  {{- range $key, $value := pick $service "loadBalancerClass" "loadBalancerSourceRanges" "ipFamilyPolicy" "ipFamilies" }}
  {{- if $value }}
  {{ $key }}: {{ toJson $value }}
  {{- end }}
  {{- end }}
  {{- with $site.loadBalancerIP }}
  loadBalancerIP: {{ quote . }}
  {{- end }}
  selector:
    {{- include "pointsman.selector" $ | nindent 4 }}
    statefulset.kubernetes.io/pod-name: {{ $name }}-{{ $nth }}
  ports:
    {{- range $ports }}
    {{- if .isDns }}
    - name: {{ .name }}
      port: {{ .port }}
      targetPort: {{ .name }}
      protocol: {{ .protocol }}
      {{- if and $site.nodePort (eq .key "dns") }}
      nodePort: {{ $site.nodePort }}
      {{- end }}
    {{- end }}
    {{- end }}
{{- end }}
