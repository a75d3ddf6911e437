{{- $name := include "pointsman.name" . -}}
{{- $account := include "pointsman.serviceAccount" . -}}
{{- if ne (toString .Values.serviceAccount.create) "false" -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $account }}
  labels: {{- include "pointsman.labels" . | nindent 4 }}
  {{- with .Values.serviceAccount.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
automountServiceAccountToken: false
{{- else if .Values.serviceAccount.annotations }}
{{- fail "serviceAccount.annotations needs serviceAccount.create; annotate the existing account instead" }}
{{- end }}
{{- if .Values.rbac.watch }}
{{- $role := printf "%s:%s:watch" .Release.Namespace $name }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ quote $role }}
  labels: {{- include "pointsman.labels" . | nindent 4 }}
rules:
  {{- range .Files.Get "files/watch-rbac.yaml" | splitList "\n---\n" }}
  {{- $object := fromYaml . }}
  {{- if eq (toString $object.kind) "ClusterRole" }}
  {{- toYaml $object.rules | nindent 2 }}
  {{- end }}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ quote $role }}
  labels: {{- include "pointsman.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ quote $role }}}
subjects:
  - {kind: ServiceAccount, name: {{ $account }}, namespace: {{ quote .Release.Namespace }}}
{{- end }}
