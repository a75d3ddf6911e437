version: 1
mode: act
site: {name: sample1}
listen: {dns: ["127.0.0.1:0"], control: control.sock, api: "127.0.35.1:11020"}
api:
  tls: {certificate: api.pem, key: api.pem}
  roles:
    operator: {allow: [read, drain, release, dial, run, steer, test_readiness, export_zones, read_config, reload]}
  credentials:
    laptop: {person: ops, token_sha256: "a7b60f56d06012010e96186e7f98f7cb7f6ad98f7b820254dbdb2a7123ebbffe", expires: 2090-01-01, roles: [operator]}
keys:
  transfer-key: {algorithm: hmac-sha256, secret: {file: transfer.key}}
zones:
  - {name: gtm.test, file: gtm.test.zone, updates: {allow: [{key: transfer-key}]}}
  - {name: gtm.example.com, file: gtm.example.com.zone}
reload_guard: {enforce: true}
dns: {announce_after: 1s}
defaults:
  check: {interval: 2s, timeout: 1900ms, fall: 2, rise: 1, retry_interval: 500ms}
clusters:
  db:
    postgres:
      across:
        fra: ["host=127.0.35.1 port=11001 user=pointsman"]
        ams: ["host=127.0.35.1 port=11002 user=pointsman"]
      time_to_truth: 2s
regions:
  fra: {layers: {quorum: [db]}}
  ams: {layers: {quorum: [db]}}
  eu:
    capacity: 100
    load: {push: {token: {file: load.token}}, stale_after: 10m}
    kubernetes: {kubeconfig: {file: eu.kubeconfig}}
    layers: {reach: [{tcp: "127.0.35.1:11002"}]}
  us:
    capacity: 100
    load: {push: {token: {file: load.token}}, stale_after: 10m}
    kubernetes: {kubeconfig: {file: us.kubeconfig}}
    layers: {reach: [{tcp: "127.0.35.1:11002"}]}
services:
  shop:
    names: [shop.gtm.test]
    policy: {failover: [fra, ams]}
    switched_by: workflow
    answers: {fra: 192.0.2.1, ams: 192.0.2.2}
  www:
    names: [www.gtm.test]
    policy: {sticky: {among: [eu, us]}}
    answers: {eu: 192.0.2.21, us: 192.0.2.22}
    failback: {auto: {after: 1m, over: 10m}}
    spill: true
  blog:
    names: [blog.gtm.test]
    policy: {failover: [eu, us]}
    answers: {eu: 192.0.2.31, us: 192.0.2.32}
global_services: {claims: [{namespaces: [shop], names: ["*.apps.gtm.example.com"]}]}
agents:
  db-fra: {url: "http://127.0.35.1:11010", token: {file: agent.token}}
workflows:
  - {file: failover.yaml, activate: ams, when: {region: fra, turns: [no_quorum, unreachable], for: 1s}}
  - {file: rejoin.yaml}
store:
  embedded: {path: state}
