version: 1
mode: act
site: {name: test}
listen: {dns: ["127.0.0.1:0"], control: control.sock}
zones:
  - {name: gtm.example.com, file: ../../../zones/gtm.example.com.zone}
defaults:
  check: {interval: 2s, timeout: 1s, fall: 2, rise: 2}
clusters:
  db:
    postgres:
      across:
        fra: ["host=192.0.2.1 user=pointsman"]
        ams: ["host=192.0.2.2 user=pointsman", "host=192.0.2.3 user=pointsman"]
      unreachable_writer: promote
      time_to_truth: 4s
regions:
  fra: {layers: {reach: [{tcp: {address: "192.0.2.1:80"}}]}}
  ams: {layers: {reach: [{tcp: {address: "192.0.2.2:80"}}]}}
services:
  shop:
    names: [ledger.gtm.example.com]
    policy: {failover: [fra, ams]}
    switched_by: workflow
    answers:
      fra: {a: [192.0.2.11]}
      ams: {a: [192.0.2.21]}
workflows:
  - {file: move.yaml}
channels:
  on-call: {webhook: {url: "https://chat.example.com/hook"}}
store: {embedded: {path: state}}
