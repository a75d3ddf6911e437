{{/* What the pod of a site shares with the pod that restores its volume. */}}

{{- define "pointsman.volumeMounts" -}}
- {name: config, mountPath: /etc/pointsman, readOnly: true}
- {name: state, mountPath: /var/lib/pointsman}
- {name: run, mountPath: /run/pointsman}
{{- range $nth, $secret := .Values.secrets }}
- {name: secret-{{ $nth }}, mountPath: /etc/pointsman-secrets/{{ $secret }}, readOnly: true}
{{- end }}
{{- with .Values.extraVolumeMounts }}
{{- toYaml . | nindent 12 }}
{{- end }}
{{- end -}}

{{/* All volumes except that of the state. */}}
{{- define "pointsman.volumes" -}}
- name: config
  configMap: {name: {{ include "pointsman.name" . }}}
- name: run
  emptyDir: {medium: Memory, sizeLimit: 1Mi}
{{- range $nth, $secret := .Values.secrets }}
- name: secret-{{ $nth }}
  secret: {secretName: {{ quote $secret }}, defaultMode: 288}     # 0440: readable through fsGroup
{{- end }}
{{- with .Values.extraVolumes }}
{{- toYaml . | nindent 8 }}
{{- end }}
{{- end -}}

{{/*
Helm 3 merges the ports of a container by their number, so it loses one of two ports that share a new number. It replaces
a container with a new name as a whole.
*/}}
{{- define "pointsman.containerName" -}}
{{- $seen := list -}}
{{- $name := "pointsman" -}}
{{- range include "pointsman.ports" . | fromYamlArray -}}
{{- if has .containerPort $seen }}{{ $name = printf "%s-%d" $name (int .containerPort) }}{{ end -}}
{{- $seen = append $seen .containerPort -}}
{{- end -}}
{{- if eq $name "pointsman-5353" }}pointsman{{ else }}{{ $name }}{{ end -}}
{{- end -}}

{{/* A site that has fallen back to a saved configuration with other ports must not become ready. */}}
{{- define "pointsman.readinessPath" -}}
{{- $ports := list -}}
{{- range include "pointsman.ports" . | fromYamlArray -}}
{{- if ne .key "http" }}{{ $ports = append $ports (printf "%s=%d" .key (int .containerPort)) }}{{ end -}}
{{- end -}}
/readyz?{{ uniq $ports | join "&" }}
{{- end -}}
