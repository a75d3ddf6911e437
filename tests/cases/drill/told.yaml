version: 1
mode: act
site: {name: test}
listen: {dns: ["127.0.0.1:0"], control: control.sock}
zones:
  - {name: gtm.example.com, file: ../../../zones/gtm.example.com.zone}
defaults:
  check: {interval: 5s, timeout: 2s, fall: 2, rise: 3}
regions:
  eu-west: {layers: {reach: [{tcp: {address: "192.0.2.1:80"}}]}}
  us-east: {layers: {reach: [{tcp: {address: "192.0.2.2:80"}}]}}
services:
  cart:
    names: [cart.gtm.example.com]
    policy: {failover: [eu-west, us-east]}
    answers: {eu-west: {a: [192.0.2.11]}, us-east: {a: [192.0.2.21]}}
  checkout:
    names: [checkout.gtm.example.com]
    policy: {failover: [eu-west, us-east]}
    answers: {eu-west: {a: [192.0.2.12]}, us-east: {a: [192.0.2.22]}}
  ledger:
    names: [ledger.gtm.example.com]
    policy: {failover: [eu-west, us-east]}
    switched_by: workflow
    answers: {eu-west: {a: [192.0.2.13]}, us-east: {a: [192.0.2.23]}}
workflows:
  - {file: move.yaml}
  - {file: ledger.yaml}
channels: {on-call: {webhook: {url: "https://chat.example.com/hook"}}}
store: {embedded: {path: state}}
