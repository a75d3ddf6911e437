version: 1
mode: act
site: {name: sample1}
listen: {dns: ["127.0.0.1:0"], control: control.sock}
dns: {resolvers: ["127.0.0.1:9"], announce_after: 1s}
zones:
  - {name: gtm.example.com, file: gtm.example.com.zone}
defaults:
  check: {interval: 2s, timeout: 1900ms, fall: 2, rise: 1, retry_interval: 500ms}
clusters:
  db:
    postgres:
      across:
        fra: ["host=127.0.39.1 port=11001 user=pointsman"]
        ams: ["host=127.0.39.1 port=11002 user=pointsman"]
      time_to_truth: 2s
regions:
  fra: {layers: {reach: [{tcp: "127.0.39.1:11002"}]}}
  ams: {layers: {reach: [{tcp: "127.0.39.1:11002"}]}}
services:
  shop:
    names: [shop.gtm.example.com]
    policy: {failover: [fra, ams]}
    switched_by: workflow
    answers: {fra: 192.0.2.1, ams: 192.0.2.2}
workflows:
  - {file: failover.yaml, scope: own}
channels:
  on-call:
    webhook:
      url: {file: on-call.secret}
      body: {text: "${text}", status: "${status}", incident: "${execution}"}
store:
  embedded: {path: state}
