apiVersion: v2
name: pointsman
description: Authoritative DNS that steers clients between regions and runs failover workflows
type: application
version: 0.4.0
appVersion: 0.4.0
# Services with both UDP and TCP on one load balancer.
kubeVersion: ">=1.26.0-0"
keywords: [dns, gslb, failover]
