# An example for two regions on one machine; the tests use it too. config/reference.yaml has every key.
# Relative paths start from this file's directory, which can be copied to /etc/pointsman as it is.
version: 1
mode: act                       # observe: check and report · answer: also serve DNS · act: also run workflows
site: {name: fra1, location: {latitude: 50.11, longitude: 8.68}}
sites: [fra1]                   # every site that shares this configuration

listen:
  dns: ["127.0.0.1:5353", "[::1]:5353"]      # UDP and TCP
  http: "127.0.0.1:8053"                     # read-only: status, /metrics, /healthz
  # The control socket and the state directory are created next to this file; under systemd, in /run and /var/lib.

zones:
  - {name: gtm.example.com, file: zones/gtm.example.com.zone}

defaults:
  check: {interval: 5s, timeout: 2s, fall: 2, rise: 3, retry_interval: 300ms}

clusters:
  sessions:                     # one etcd inside each region
    etcd:
      inside:
        eu-west: ["http://127.0.0.1:2379", "http://127.0.0.1:2479", "http://127.0.0.1:2579"]
        us-east: ["http://127.0.0.1:3379", "http://127.0.0.1:3479", "http://127.0.0.1:3579"]
  petstore-db:                  # one PostgreSQL primary with a standby across regions
    # Run this once on the primary, for the role that Pointsman logs in as:
    #   CREATE ROLE pointsman LOGIN CREATEROLE;
    #   GRANT pg_monitor, pg_signal_backend TO pointsman;
    #   GRANT EXECUTE ON FUNCTION pg_promote(boolean, integer) TO pointsman;
    #   GRANT CREATE ON DATABASE postgres TO pointsman;   -- for its own schema, `pointsman`
    # and from PostgreSQL 16 on, for each application role that a failover must fence:
    #   GRANT app TO pointsman WITH ADMIN OPTION, INHERIT FALSE, SET FALSE;
    postgres:
      across: {eu-west: ["host=127.0.0.1 port=5441 user=pointsman"], us-east: ["host=127.0.0.1 port=5442 user=pointsman"]}
      unreachable_writer: ask

regions:
  eu-west:
    location: {latitude: 53.35, longitude: -6.26}
    capacity: 100
    layers:
      reach:   [{tcp: {address: "127.0.0.1:9001"}}]
      service: [{http: {url: "http://127.0.0.1:9001/healthz", status: [200]}}]
      quorum:  [sessions]
  us-east:
    location: {latitude: 38.95, longitude: -77.45}
    capacity: 100
    layers:
      reach:   [{tcp: {address: "127.0.0.1:9002"}}]
      service: [{http: {url: "http://127.0.0.1:9002/healthz", status: [200]}}]
      quorum:  [sessions]

services:
  storefront:                   # stateless: answers follow health
    names: [storefront.gtm.example.com]
    policy: {failover: [eu-west, us-east]}
    answers:
      eu-west: {a: [192.0.2.10], aaaa: ["2001:db8::10"]}
      us-east: {a: [198.51.100.10], aaaa: ["2001:db8:1::10"]}
    ttl: {max: 60s}
    all_down: serve_all
    failback: {auto: {after: 1m, forgive: 15s}}
  petstore:                     # writes to petstore-db: only a workflow or an operator moves its clients
    names: [petstore.gtm.example.com]
    policy: {failover: [eu-west, us-east]}
    switched_by: workflow
    answers:
      eu-west: {a: [192.0.2.20], aaaa: ["2001:db8::20"]}
      us-east: {a: [198.51.100.20], aaaa: ["2001:db8:1::20"]}
    ttl: {max: 60s}
    failback: manual

workflows:
  - {file: workflows/petstore-failover.yaml, when: {region: eu-west, turns: [no_quorum, unreachable], for: 10s}}

reload_guard: {enforce: true, strict: true}   # refuse changes that are likely to hurt, such as a file that was cut off
