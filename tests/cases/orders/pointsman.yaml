version: 1
mode: act
site: {name: test}
listen: {dns: ["127.0.0.1:0"], control: control.sock}
zones:
  - {name: gtm.example.com, file: ../../../zones/gtm.example.com.zone}
defaults:
  check: {interval: 5s, timeout: 2s, fall: 2, rise: 3}
clusters:
  shop-db:
    postgres:
      across:
        fra: ["host=192.0.2.1 user=pointsman"]
        ams: ["host=192.0.2.2 user=pointsman"]
regions:
  fra: {layers: {reach: [{tcp: {address: "192.0.2.1:80"}}], quorum: [shop-db]}}
  ams: {layers: {reach: [{tcp: {address: "192.0.2.2:80"}}], quorum: [shop-db]}}
services:
  shop:
    names: [stall.gtm.example.com]
    policy: {failover: [fra, ams]}
    switched_by: workflow
    ttl: {min: 5s, max: 60s}
    answers: {fra: {a: [192.0.2.11]}, ams: {a: [192.0.2.21]}}
workflows:
  - file: failover.yaml
    when:
      - {region: fra, turns: [no_quorum, unreachable], for: 10s}
      - {region: ams, turns: [no_quorum, unreachable], for: 10s}
channels:
  on-call: {webhook: {url: "https://chat.example.com/on-call"}}
store: {embedded: {path: state}}
