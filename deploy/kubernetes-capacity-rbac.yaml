# What `capacity` stages need in the namespace of the workloads (docs/reference/workflows.md).
# Bind it to the identity in the region's kubeconfig.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: pointsman-capacity
rules:
  - {apiGroups: [autoscaling], resources: [horizontalpodautoscalers], verbs: [get, list, patch]}
  - {apiGroups: [apps], resources: [deployments, statefulsets], verbs: [get]}
  - {apiGroups: [apps], resources: [deployments/scale, statefulsets/scale], verbs: [get, patch]}
  - {apiGroups: [""], resources: [pods], verbs: [list]}
  # The rest is optional. This rule lets a stage name the workloads that it leaves out.
  - {apiGroups: [apps], resources: [deployments, statefulsets], verbs: [list]}
  # KEDA
  - {apiGroups: [keda.sh], resources: [scaledobjects], verbs: [get, list, patch]}
  # Argo Rollouts
  - {apiGroups: [argoproj.io], resources: [rollouts], verbs: [get, list]}
  - {apiGroups: [argoproj.io], resources: [rollouts/scale], verbs: [get, patch]}
  - {apiGroups: [apps], resources: [replicasets], verbs: [get]}
  # To restore a workload without an autoscaler. This also allows changing its image, so name each workload.
  # - {apiGroups: [apps], resources: [statefulsets], resourceNames: [cart], verbs: [patch]}
