# Install this in the cluster of every region that Pointsman watches (docs/how-to/declare-names-in-kubernetes.md).
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: globalservices.pointsman.io
spec:
  group: pointsman.io
  scope: Namespaced
  names:
    kind: GlobalService
    listKind: GlobalServiceList
    plural: globalservices
    singular: globalservice
    shortNames: [gsvc]
  versions:
    - name: v1alpha1
      served: true
      storage: true
      subresources:
        status: {}
      additionalPrinterColumns:
        - {name: Host, type: string, jsonPath: ".spec.names[0]"}
        - {name: Accepted, type: string, jsonPath: '.status.conditions[?(@.type=="Accepted")].status'}
        - {name: Regions, type: string, jsonPath: .status.regions}
        - {name: Addresses, type: string, jsonPath: .status.addresses, priority: 1}
        - {name: Why, type: string, jsonPath: .status.why}
        - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
      schema:
        openAPIV3Schema:
          description: DNS names that Pointsman answers with the addresses of the regions where an application is ready.
          type: object
          required: [spec]
          properties:
            spec:
              description: The names, policy, ttl and failbackAfter take effect when all clusters agree on them.
              type: object
              required: [names, policy, targetRef]
              properties:
                names:
                  description: The DNS names. Pointsman's configuration must allow them for this namespace.
                  type: array
                  minItems: 1
                  maxItems: 16
                  items: {type: string, maxLength: 254}
                policy:
                  description: "As in Pointsman's configuration, such as {failover: [eu-west, us-east]}."
                  x-kubernetes-preserve-unknown-fields: true
                ttl:
                  description: Bounds of the answers' TTL. The default is 5s to 60s.
                  type: object
                  required: [min, max]
                  properties:
                    min: {type: string, maxLength: 32}
                    max: {type: string, maxLength: 32}
                failbackAfter:
                  description: How long a region must be healthy and ready before it is answered again. The default is 1m, and no wait after a first outage of up to 15s.
                  type: string
                  maxLength: 32
                targetRef:
                  description: The object in this namespace whose load balancer's addresses are answered.
                  type: object
                  required: [kind, name]
                  properties:
                    kind: {type: string, enum: [Ingress, HTTPRoute, GRPCRoute, TCPRoute, TLSRoute, Service]}
                    name: {type: string, minLength: 1, maxLength: 253}
                gateway:
                  description: >-
                    A shared gateway from Pointsman's configuration. Its addresses are answered, and the target gives
                    only the backends.
                  type: string
                  minLength: 1
                  maxLength: 253
                requiredServices:
                  description: >-
                    Services in this namespace that must each have a ready endpoint. By default, one ready endpoint in
                    any backend of the target is enough.
                  type: array
                  maxItems: 16
                  items: {type: string, minLength: 1, maxLength: 63}
            status:
              type: object
              properties:
                observedGeneration: {type: integer, format: int64}
                regions:
                  description: The regions that are answered.
                  type: string
                addresses:
                  description: The addresses or load balancer names of those regions.
                  type: string
                why:
                  description: Why other regions are not answered, or why the object is rejected.
                  type: string
                served:
                  description: The form of the object that is served, as JSON. A site without state starts from it.
                  type: string
                conditions:
                  type: array
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys: [type]
                  items:
                    type: object
                    required: [type, status, reason, message, lastTransitionTime]
                    properties:
                      type: {type: string}
                      status: {type: string, enum: ["True", "False", Unknown]}
                      reason: {type: string}
                      message: {type: string}
                      observedGeneration: {type: integer, format: int64}
                      lastTransitionTime: {type: string, format: date-time}
