version: 1
mode: act
site: {name: sample1}
listen: {dns: ["127.0.0.1:0"], control: control.sock}
keys:
  transfer-key: {algorithm: hmac-sha256, secret: {file: transfer.key}}
zones:
  - {name: gtm.test, file: gtm.test.zone, updates: {allow: [{key: transfer-key}]}}
defaults:
  check: {interval: 1s, timeout: 900ms, fall: 2, rise: 1, retry_interval: 250ms}
clusters:
  shop-db:
    postgres:
      across:
        fra: ["host=127.0.34.1 port=11001 user=pointsman"]
        ams: ["host=127.0.34.1 port=11002 user=pointsman"]
      time_to_truth: 2s
      # Longer than the tests leave the daemon down, which would otherwise make the loss unknown.
      maximum_lag_time_on_failover: 5m
  ledger-db:
    postgres:
      across:
        lon: ["host=127.0.34.1 port=11003 user=pointsman"]
        dub: ["host=127.0.34.1 port=11004 user=pointsman"]
      time_to_truth: 2s
regions:
  fra: {layers: {quorum: [shop-db]}}
  ams: {layers: {quorum: [shop-db]}}
  lon: {layers: {quorum: [ledger-db]}}
  dub: {layers: {quorum: [ledger-db]}}
services:
  shop:
    names: [shop.gtm.test]
    policy: {failover: [fra, ams]}
    switched_by: workflow
    answers: {fra: 192.0.2.1, ams: 192.0.2.2}
  ledger:
    names: [ledger.gtm.test]
    policy: {failover: [lon, dub]}
    switched_by: workflow
    answers: {lon: 192.0.2.3, dub: 192.0.2.4}
workflows:
  - {file: shop.yaml, activate: ams, when: {region: fra, turns: [no_quorum, unreachable], for: 1s}}
  - {file: ledger.yaml, activate: dub, when: {region: lon, turns: [no_quorum, unreachable], for: 1s}}
store:
  embedded: {path: state}
