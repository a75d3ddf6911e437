version: 1
mode: act
site: {name: sample1}
listen: {dns: ["127.0.0.1:0"], control: control.sock, api: "127.0.36.1:11020"}
api:
  tls: {certificate: api.pem, key: api.pem}
  roles:
    operator: {allow: [read, drain, release, dial, approve, revoke]}
  credentials:
    laptop: {person: ops, token_sha256: "a7b60f56d06012010e96186e7f98f7cb7f6ad98f7b820254dbdb2a7123ebbffe", expires: 2090-01-01, roles: [operator]}
    stolen: {person: ops, token_sha256: "7bd7d2df0fb59ef2b81f71ecb9719194bab68788bb6e69925458013243e6804a", expires: 2090-01-01, roles: [operator]}
    bob: {person: bob, token_sha256: "5b5a25f3e933ebab28d1fcce481a074b94e249624142a7ca15a9a71dab66d08f", expires: 2090-01-01, roles: [operator]}
    carol: {person: carol, token_sha256: "0c44dfc2cbcfa2adfe7febfae5d5c19306db1dcb49aa642459e27827efde3460", expires: 2090-01-01, roles: [operator]}
dns: {resolvers: ["127.0.0.1:9"], announce_after: 1s}
zones:
  - {name: gtm.example.com, file: gtm.example.com.zone, dnssec: {parent: {servers: []}}}
defaults:
  check: {interval: 2s, timeout: 1900ms, fall: 2, rise: 1, retry_interval: 500ms}
clusters:
  db:
    postgres:
      across:
        fra: ["host=127.0.36.1 port=11001 user=pointsman"]
        ams: ["host=127.0.36.1 port=11002 user=pointsman"]
      time_to_truth: 2s
      # Otherwise the time without a daemon could be a new reason to ask.
      maximum_lag_time_on_failover: 1h
regions:
  fra: {layers: {quorum: [db]}}
  ams: {layers: {quorum: [db]}}
  eu: {layers: {reach: [{tcp: "127.0.36.1:11002"}]}}
  us: {layers: {reach: [{tcp: "127.0.36.1:11002"}]}}
pools:
  web:
    addresses: [127.0.36.11, 127.0.36.12, 127.0.36.13]
    check: {tcp: "${address}:11010"}
    at_least: 1
services:
  shop:
    names: [shop.gtm.example.com]
    policy: {failover: [fra, ams]}
    switched_by: workflow
    answers: {fra: 192.0.2.1, ams: 192.0.2.2}
  www:
    names: [www.gtm.example.com]
    policy: {failover: [eu, us]}
    answers: {eu: {pool: web}, us: 192.0.2.22}
  blog:
    names: [blog.gtm.example.com]
    policy: {failover: [eu, us]}
    answers: {eu: 192.0.2.31, us: 192.0.2.32}
workflows:
  - {file: failover.yaml, activate: ams, when: {region: fra, turns: [no_quorum, unreachable], for: 1s, cooldown: 0s}}
store:
  embedded: {path: state}
