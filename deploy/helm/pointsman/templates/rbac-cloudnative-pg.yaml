{{- $role := printf "%s:%s:cloudnative-pg" .Release.Namespace (include "pointsman.name" .) -}}
{{- $byNamespace := dict -}}
{{- range (.Values.cloudnativePG).clusters -}}
{{- $_ := set $byNamespace .namespace (append (get $byNamespace .namespace | default list) .name) -}}
{{- end -}}
{{- range $namespace, $names := $byNamespace }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ quote $role }}
  namespace: {{ quote $namespace }}
  labels: {{- include "pointsman.labels" $ | nindent 4 }}
rules:
  - apiGroups: [postgresql.cnpg.io]
    resources: [clusters]
    resourceNames: {{ toJson $names }}
    verbs: [get, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ quote $role }}
  namespace: {{ quote $namespace }}
  labels: {{- include "pointsman.labels" $ | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ quote $role }}}
subjects:
  - {kind: ServiceAccount, name: {{ include "pointsman.serviceAccount" $ }}, namespace: {{ quote $.Release.Namespace }}}
{{- end }}
