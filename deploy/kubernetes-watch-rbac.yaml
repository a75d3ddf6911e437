# What Pointsman needs in the cluster of each region in `global_services`
# (docs/how-to/declare-names-in-kubernetes.md). It can read no Secret, and change no workload.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: pointsman-watch
rules:
  - apiGroups: [pointsman.io]
    resources: [globalservices]
    verbs: [list, watch]
  - apiGroups: [pointsman.io]
    resources: [globalservices/status]
    verbs: [patch]
  - apiGroups: [""]
    resources: [services]
    verbs: [list, watch]
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [list, watch]
  - apiGroups: [networking.k8s.io]
    resources: [ingresses]
    verbs: [list, watch]
  - apiGroups: [gateway.networking.k8s.io]
    resources: [gateways, listenersets, httproutes, grpcroutes, tcproutes, tlsroutes]
    verbs: [list, watch]
  - apiGroups: [""]
    resources: [events]
    verbs: [create]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: pointsman-watch
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: pointsman-watch
subjects:
  # Replace this with the identity in the region's kubeconfig.
  - {kind: ServiceAccount, name: pointsman, namespace: pointsman}
