{{/* The defaults repeat values.yaml, because `helm upgrade --reuse-values` from an earlier chart ignores that file. */}}

{{- define "pointsman.podSecurityContext" -}}
{{- if hasKey .Values "podSecurityContext" }}{{ toYaml .Values.podSecurityContext }}{{ else -}}
runAsNonRoot: true
runAsUser: 65532
runAsGroup: 65532
fsGroup: 65532
fsGroupChangePolicy: OnRootMismatch
seccompProfile: {type: RuntimeDefault}
{{- end -}}
{{- end -}}

{{- define "pointsman.securityContext" -}}
{{- if hasKey .Values "securityContext" }}{{ toYaml .Values.securityContext }}{{ else -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities: {drop: [ALL]}
{{- end -}}
{{- end -}}
