version: 1
mode: act
site: {name: test}
listen: {dns: ["127.0.0.1:0"], control: control.sock}
zones:
  - {name: gtm.example.com, file: ../../../zones/gtm.example.com.zone}
defaults:
  check: {interval: 5s, timeout: 2s, fall: 2, rise: 3}
clusters:
  ledger-db:
    postgres:
      across:
        eu-west: ["host=192.0.2.1 user=pointsman", "host=192.0.2.3 user=pointsman", "host=192.0.2.5 user=pointsman"]
        us-east: ["host=192.0.2.2 user=pointsman", "host=192.0.2.4 user=pointsman"]
      patroni: {}
regions:
  eu-west: {layers: {reach: [{tcp: {address: "192.0.2.1:80"}}], quorum: [ledger-db]}}
  us-east: {layers: {reach: [{tcp: {address: "192.0.2.2:80"}}], quorum: [ledger-db]}}
services:
  ledger-api:
    names: [ledger.gtm.example.com]
    policy: {failover: [eu-west, us-east]}
    switched_by: workflow
    ttl: {min: 5s, max: 60s}
    answers:
      eu-west: {a: [192.0.2.11]}
      us-east: {a: [192.0.2.21]}
workflows:
  - {file: move.yaml, when: {region: eu-west, turns: [no_quorum, unreachable], for: 10s}}
channels:
  on-call: {webhook: {url: "https://chat.example.com/hook"}}
store: {embedded: {path: state}}
