{{- include "pointsman.validate" . -}}
{{- $name := include "pointsman.name" . -}}
{{- $selector := include "pointsman.selector" . | fromYaml -}}
{{- $scheme := include "pointsman.scheme" . | upper -}}
# The pod template has no checksum of the configuration: a daemon refuses an invalid change and keeps answering, but a new
# pod would not start.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "pointsman.labels" . | nindent 4 }}
spec:
  serviceName: {{ $name }}-status
  replicas: {{ .Values.replicas }}
  # A site that cannot start does not keep the others from starting. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels: {{- include "pointsman.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- merge dict $selector (.Values.podLabels | default dict) (.Values.commonLabels | default dict) | toYaml | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      serviceAccountName: {{ include "pointsman.serviceAccount" . }}
      automountServiceAccountToken: {{ include "pointsman.mountsToken" . }}
      enableServiceLinks: false
      {{- if .Values.hostNetwork }}
      hostNetwork: true
      {{- end }}
      dnsPolicy: {{ .Values.dnsPolicy | default (empty .Values.hostNetwork | ternary "ClusterFirst" "ClusterFirstWithHostNet") }}
      {{- with .Values.dnsConfig }}
      dnsConfig: {{- toYaml . | nindent 8 }}
      {{- end }}
      terminationGracePeriodSeconds: {{ include "pointsman.gracePeriod" . }}
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ quote . }}
        {{- end }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ quote . }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      affinity:
        {{- with .Values.affinity }}
        {{- toYaml . | nindent 8 }}
        {{- else }}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            {{- range list "topology.kubernetes.io/zone" "kubernetes.io/hostname" }}
            - weight: 100
              podAffinityTerm:
                topologyKey: {{ . }}
                labelSelector:
                  matchLabels: {{- include "pointsman.selector" $ | nindent 20 }}
            {{- end }}
        {{- end }}
      {{- with .Values.topologySpreadConstraints }}
      topologySpreadConstraints:
        {{- range . }}
        - {{ set (deepCopy .) "labelSelector" (.labelSelector | default (dict "matchLabels" $selector)) | toJson }}
        {{- end }}
      {{- end }}
      {{- $security := include "pointsman.podSecurityContext" . | fromYaml }}
      {{- with .Values.sysctls }}{{ $security = set $security "sysctls" (concat . ($security.sysctls | default list)) }}{{ end }}
      securityContext: {{- toYaml $security | nindent 8 }}
      {{- with .Values.initContainers }}
      initContainers: {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
        - name: {{ include "pointsman.containerName" . }}
          image: {{ include "pointsman.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          {{- with .Values.extraArgs }}
          args: {{ prepend . "serve" | toJson }}
          {{- end }}
          env:
            {{- if .Values.siteName }}
            - {name: POINTSMAN_SITE, value: {{ quote .Values.siteName }}}
            {{- else if not ((fromYaml .Values.config).site).name }}
            - {name: POINTSMAN_SITE, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            {{- end }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            {{- range include "pointsman.ports" . | fromYamlArray }}
            - {name: {{ .name }}, containerPort: {{ .containerPort }}, protocol: {{ .protocol }}}
            {{- end }}
          readinessProbe:       # DNS is answered on these ports, also during `dns.shutdown_delay`
            httpGet: {path: {{ include "pointsman.readinessPath" . | quote }}, port: http, scheme: {{ $scheme }}}
            periodSeconds: 2
          livenessProbe:        # the daemon works; failed regions do not affect this probe
            httpGet: {path: /healthz, port: http, scheme: {{ $scheme }}}
            timeoutSeconds: 3
          startupProbe:         # large zones take minutes to load and sign, and HTTP starts after that
            httpGet: {path: /healthz, port: http, scheme: {{ $scheme }}}
            periodSeconds: 2
            failureThreshold: 300
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext: {{- include "pointsman.securityContext" . | nindent 12 }}
          volumeMounts: {{- include "pointsman.volumeMounts" . | nindent 12 }}
      volumes: {{- include "pointsman.volumes" . | nindent 8 }}
  volumeClaimTemplates:
    # The API server adds the version and the kind, which Argo CD would report as a difference.
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: {name: state}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: {{ .Values.persistence.size }}}}
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
