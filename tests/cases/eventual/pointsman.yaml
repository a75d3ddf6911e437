version: 1
mode: act
site: {name: test}
listen: {dns: ["127.0.0.1:0"], control: control.sock}
zones:
  - {name: gtm.example.com, file: ../../../zones/gtm.example.com.zone}
defaults:
  check: {interval: 5s, timeout: 2s, fall: 2, rise: 3}
# Two regions, one store that accepts writes in both and merges them later. There is no
# quorum to lose: a partition between the regions withdraws neither region, and heals automatically.
regions:
  eu-west:
    layers:
      reach: [{tcp: {address: "192.0.2.1:443"}}]
      service: [{http: {url: "http://192.0.2.1/cart/healthz"}}]
      replication:
        - prometheus:           # how far its copy is behind the other's: told, and nothing more
            url: "http://192.0.2.1:9090/"
            query: 'max(store_replication_lag_seconds{from="us-east"})'
            above: 30
            monitoring_only: true
  us-east:
    layers:
      reach: [{tcp: {address: "198.51.100.1:443"}}]
      service: [{http: {url: "http://198.51.100.1/cart/healthz"}}]
      replication:
        - prometheus:
            url: "http://198.51.100.1:9090/"
            query: 'max(store_replication_lag_seconds{from="eu-west"})'
            above: 30
            monitoring_only: true
services:
  cart:
    names: [cart.gtm.example.com]
    policy:
      sticky: {among: [eu-west, us-east]}    # who wrote here reads here, however far apart the copies are
    answers: {eu-west: {a: [192.0.2.10]}, us-east: {a: [198.51.100.10]}}
    failback: {auto: {after: 1m}}
store: {embedded: {path: state}}
