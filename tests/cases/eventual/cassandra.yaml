version: 1
mode: act
site: {name: test}
listen: {dns: ["127.0.0.1:0"], control: control.sock}
zones:
  - {name: gtm.example.com, file: ../../../zones/gtm.example.com.zone}
defaults:
  check: {interval: 5s, timeout: 2s, fall: 2, rise: 3}
# Two regions, a datacenter of Cassandra in each. Clients read and write at LOCAL_QUORUM, so that
# each region is self-sufficient; its writes replicate to the other region asynchronously.
clusters:
  carts:
    cassandra:
      across:
        eu-west: ["192.0.2.11:9042", "192.0.2.12:9042", "192.0.2.13:9042"]
        us-east: ["198.51.100.11:9042", "198.51.100.12:9042", "198.51.100.13:9042"]
      keyspaces:
        carts: {level: local_quorum}
regions:
  eu-west:
    layers:
      reach: [{tcp: {address: "192.0.2.1:443"}}]
      service: [{http: {url: "http://192.0.2.1/cart/healthz"}}]
      quorum: [carts]
  us-east:
    layers:
      reach: [{tcp: {address: "198.51.100.1:443"}}]
      service: [{http: {url: "http://198.51.100.1/cart/healthz"}}]
      quorum: [carts]
services:
  cart:
    names: [cart.gtm.example.com]
    policy:
      sticky: {among: [eu-west, us-east]}    # who wrote here reads here, however far apart the copies are
    answers: {eu-west: {a: [192.0.2.10]}, us-east: {a: [198.51.100.10]}}
    failback: {auto: {after: 1m}}
store: {embedded: {path: state}}
