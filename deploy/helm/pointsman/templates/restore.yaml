{{- with $pod := .Values.restore }}
{{- $values := $.Values }}
# Reads a backup from its standard input, and restores it to the volume of a stopped site. It lacks the labels of a site, so
# that no Service selects it.
apiVersion: v1
kind: Pod
metadata:
  name: {{ $pod }}-restore
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  enableServiceLinks: false
  imagePullSecrets: [{{ range $values.image.pullSecrets }}{name: {{ quote . }}}, {{ end }}]
  tolerations: {{ toJson $values.tolerations }}
  securityContext: {{- include "pointsman.podSecurityContext" $ | nindent 4 }}
  containers:
    - name: restore
      image: {{ include "pointsman.image" $ | quote }}
      imagePullPolicy: {{ $values.image.pullPolicy }}
      args: [restore, "-"]
      stdin: true
      stdinOnce: true
      env:
        - name: POINTSMAN_SITE
          value: {{ $values.siteName | default ((fromYaml $values.config).site).name | default $pod | quote }}
        {{- with $values.extraEnv }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      resources: {{- toYaml $values.resources | nindent 8 }}
      securityContext: {{- include "pointsman.securityContext" $ | nindent 8 }}
      volumeMounts: {{- include "pointsman.volumeMounts" $ | nindent 8 }}
  volumes:
    - name: state
      persistentVolumeClaim: {claimName: state-{{ $pod }}}
    {{- include "pointsman.volumes" $ | nindent 4 }}
{{- end }}
