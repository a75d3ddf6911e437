# The health of GlobalService objects for Argo CD (docs/how-to/declare-names-in-kubernetes.md):
#   kubectl -n argocd patch configmap argocd-cm --patch-file deploy/argocd-health.yaml
data:
  resource.customizations.health.pointsman.io_GlobalService: |
    local current = {}
    for _, condition in ipairs(obj.status and obj.status.conditions or {}) do
      if condition.observedGeneration == obj.metadata.generation then
        current[condition.type] = condition
      end
    end
    local accepted, ready = current.Accepted, current.Ready
    if not (accepted and ready) then
      return {status = "Progressing", message = "Pointsman has not seen this spec yet"}
    end
    -- A rollout that goes from cluster to cluster must not wait here for the next cluster.
    local isAhead = accepted.reason == "ClustersDisagree"
    if accepted.status ~= "True" and not isAhead then
      return {status = "Degraded", message = accepted.message}
    end
    if ready.status == "True" or ready.reason == "NoOwnEndpoints" or (isAhead and ready.reason == "NotServed") then
      return {status = "Healthy", message = obj.status.why}
    end
    return {status = "Progressing", message = ready.message}
