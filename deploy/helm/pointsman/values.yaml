# See docs/how-to/run-on-kubernetes.md.

image:
  repository: registry.example.com/pointsman    # where you have pushed the image
  tag: ""                       # default: the chart's appVersion
  digest: ""                    # sha256:…; replaces the tag
  pullPolicy: IfNotPresent
  pullSecrets: []               # names of Secrets

# The text of pointsman.yaml: --set-file config=pointsman.yaml. The chart does not change it. It takes the ports from
# `listen`, and the grace period from `dns.shutdown_delay`.
config: |
  version: 1
  mode: answer
  site: {name: site1}
  listen: {dns: ["0.0.0.0:5353"], http: "0.0.0.0:8053"}
  follow: true
  reload_guard: {enforce: true}
  dns:
    udp_threads: 2
    shutdown_delay: 10s
  zones: [{name: gtm.example.com, file: gtm.example.com.zone}]

# Files next to pointsman.yaml, by name: zones, workflows and lists of networks. `null` removes the example.
files:
  gtm.example.com.zone: |
    $TTL 1h
    @    SOA  ns1 hostmaster 1 1h 15m 14d 1m
    @    NS   ns1
    ns1  A    192.0.2.53

# Names of existing Secrets. Refer to a key as {file: /etc/pointsman-secrets/SECRET/KEY}.
secrets: []

# The number of sites in this cluster. Each is one pod with its own volume and its own DNS Service.
replicas: 1
# The name of the only site, if `config` has no `site.name`. Default: each site is named after its pod.
siteName: ""
# The name of the StatefulSet, whose pods are NAME-0, NAME-1, … Default: the name of the release.
fullnameOverride: ""

service:                        # the DNS Service of each site
  type: LoadBalancer
  externalTrafficPolicy: Local  # preserves client addresses, which policies, views and rate limits use
  loadBalancerClass: ""
  loadBalancerSourceRanges: []  # networks that may send queries; default: all
  ipFamilyPolicy: ""            # SingleStack, PreferDualStack or RequireDualStack
  ipFamilies: []                # IPv4 and IPv6, the primary one first; `listen` needs an address of each family
  labels: {}
  annotations: {}
  sites: []                     # for each pod in order: {annotations: {…}, loadBalancerIP: 192.0.2.53, nodePort: 30053}

persistence:                    # the state: orders, serials, DNSSEC keys and the workflow journal
  size: 1Gi
  storageClass: ""              # default: that of the cluster

serviceAccount:
  create: true                  # false: use an existing account
  name: ""                      # default: the name of the StatefulSet
  annotations: {}
  mountToken: false             # for `kubernetes` agents without a kubeconfig; bind their roles yourself
rbac:
  watch: false                  # lets the pods watch GlobalServices in this cluster, and mounts the token
cloudnativePG:
  clusters: []                  # {namespace: …, name: …} of each Cluster that the pods may read and patch; mounts the token

podDisruptionBudget:
  enabled: true                 # at most one site is evicted at a time

serviceMonitor:                 # needs the Prometheus Operator
  enabled: false
  labels: {}
  endpoint: {}                  # more settings of the endpoint, such as interval, tlsConfig or authorization
prometheusRule:                 # the alert rules; needs the Prometheus Operator
  enabled: false
  labels: {}
dashboard:                      # a ConfigMap for Grafana's sidecar
  enabled: false
  labels: {grafana_dashboard: "1"}

resources:
  requests: {cpu: 100m, memory: 128Mi}
  limits: {memory: 1Gi}
commonLabels: {}                # for all objects and the pods
podLabels: {}
podAnnotations: {}
podSecurityContext:             # on OpenShift, set runAsUser, runAsGroup and fsGroup to null
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
securityContext:                # of the daemon's container
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
hostNetwork: false              # listens on the node's addresses; needs the `privileged` Pod Security Standard
dnsPolicy: ""                   # default: the cluster's DNS, also with `hostNetwork`
dnsConfig: {}                   # {options: [{name: ndots, value: "1"}]} spares checks the search domains
priorityClassName: ""
nodeSelector: {}
tolerations: []
affinity: {}                    # default: sites prefer different zones and nodes
topologySpreadConstraints: []   # one without `labelSelector` selects the sites of this release
sysctls: []                     # `icmp` checks need {name: net.ipv4.ping_group_range, value: "65532 65532"}
initContainers: []              # for example, to copy a credential plugin into one of the `extraVolumes`
extraArgs: []                   # of `pointsman serve`
extraEnv: []
extraVolumes: []                # for included directories and geo databases
extraVolumeMounts: []

# The name of a pod, only for `helm template`: adds a pod that restores a backup to its volume.
restore: ""
