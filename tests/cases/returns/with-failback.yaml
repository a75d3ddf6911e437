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
        ams: ["host=192.0.2.2 user=pointsman"]
        lon: ["host=192.0.2.3 user=pointsman"]
      time_to_truth: 4s
regions:
  fra: {layers: {reach: [{tcp: {address: "192.0.2.1:80"}}]}}
  ams: {layers: {reach: [{tcp: {address: "192.0.2.2:80"}}]}}
  lon: {layers: {reach: [{tcp: {address: "192.0.2.3:80"}}]}}
services:
  shop:
    names: [ledger.gtm.example.com]
    policy: {failover: [fra, ams, lon]}
    switched_by: workflow
    ttl: {min: 5s, max: 60s}
    answers: {fra: 192.0.2.11, ams: 192.0.2.21, lon: 192.0.2.31}
workflows:
  - {file: move.yaml, schedule: {from: ams, to: fra, if_writer_of: db, at: "00:04"}}
  - {file: standby.yaml, when: {region: fra, returns: db, for: 10s}}
agents:
  db-fra: {url: "https://192.0.2.1:8055", token: {file: token}}
  db-ams: {url: "https://192.0.2.2:8055", token: {file: token}}
  db-lon: {url: "https://192.0.2.3:8055", token: {file: token}}
channels:
  on-call: {webhook: {url: "https://chat.example.com/hook"}}
store: {embedded: {path: state}}
