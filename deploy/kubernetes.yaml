# Pointsman in Kubernetes: kubectl apply -n dns -f deploy/kubernetes.yaml
#
# A site is one daemon. For a second site, apply this in a second cluster, with another `site: name`.
# docs/how-to/run-on-kubernetes.md says what to change. The Helm chart in deploy/helm has more options.
apiVersion: v1
kind: ConfigMap
metadata:
  name: pointsman
data:
  pointsman.yaml: |
    version: 1
    mode: answer
    site: {name: site1}
    listen: {dns: ["0.0.0.0:5353"], http: "0.0.0.0:8053"}
    zones: [{name: gtm.example.com, file: gtm.example.com.zone}]
    # regions:
    #   eu-west: {layers: {service: [{http: {url: "https://eu.example.com/healthz"}}]}}
    #   us-east: {layers: {service: [{http: {url: "https://us.example.com/healthz"}}]}}
    # services:
    #   www:
    #     names: [www.gtm.example.com]
    #     policy: {failover: [eu-west, us-east]}
    #     answers: {eu-west: {a: [192.0.2.10]}, us-east: {a: [198.51.100.10]}}
  gtm.example.com.zone: |
    $TTL 1h
    @    SOA  ns1 hostmaster 1 1h 15m 14d 1m
    @    NS   ns1
    ns1  A    192.0.2.53
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: pointsman
  labels: {app.kubernetes.io/name: pointsman}
spec:
  serviceName: pointsman-status
  replicas: 1
  selector:
    matchLabels: {app.kubernetes.io/name: pointsman}
  template:
    metadata:
      labels: {app.kubernetes.io/name: pointsman}
    spec:
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 20
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch    # otherwise each mount makes the DNSSEC keys group-writable
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: pointsman
          image: registry.example.com/pointsman:0.4.0    # built with deploy/Containerfile
          ports:
            - {name: dns-udp, containerPort: 5353, protocol: UDP}
            - {name: dns-tcp, containerPort: 5353, protocol: TCP}
            - {name: http, containerPort: 8053}
          readinessProbe:       # DNS is answered on this port
            httpGet: {path: "/readyz?dns=5353", port: http}
            periodSeconds: 2
          livenessProbe:        # the daemon works; failed regions do not affect this probe
            httpGet: {path: /healthz, port: http}
            timeoutSeconds: 3
          startupProbe:         # large zones take minutes to load and sign, and HTTP starts after that
            httpGet: {path: /healthz, port: http}
            periodSeconds: 2
            failureThreshold: 300
          resources:
            requests: {cpu: 100m, memory: 128Mi}
            limits: {memory: 1Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: config, mountPath: /etc/pointsman, readOnly: true}
            - {name: state, mountPath: /var/lib/pointsman}
            - {name: run, mountPath: /run/pointsman}
      volumes:
        - name: config
          configMap: {name: pointsman}
        - name: run
          emptyDir: {medium: Memory, sizeLimit: 1Mi}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: {name: state}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 1Gi}}
---
# Delegate the zone to this service's address.
apiVersion: v1
kind: Service
metadata:
  name: pointsman
spec:
  type: LoadBalancer
  externalTrafficPolicy: Local  # preserves client addresses, which policies, views and rate limits use
  selector: {app.kubernetes.io/name: pointsman}
  ports:
    - {name: dns-udp, port: 53, targetPort: dns-udp, protocol: UDP}
    - {name: dns-tcp, port: 53, targetPort: dns-tcp, protocol: TCP}
---
# Status and metrics, for inside the cluster.
apiVersion: v1
kind: Service
metadata:
  name: pointsman-status
spec:
  clusterIP: None
  selector: {app.kubernetes.io/name: pointsman}
  ports:
    - {name: http, port: 8053, targetPort: http}
