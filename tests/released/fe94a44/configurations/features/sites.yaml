# Three sites that share an etcd, with remote agents and dynamic updates.
version: 1
mode: act
sites:
  fra1: {region: fra}
  ams1: {region: ams}
  sin1: {listen: {http: "127.0.0.1:8054"}}
evidence: {sites: 2}
listen: {dns: ["127.0.0.1:5353"]}
store:
  etcd: {endpoints: ["https://192.0.2.41:2379", "https://192.0.2.42:2379"], prefix: /gtm/, lease: 10s}
keys:
  acme: {algorithm: hmac-sha256, secret: {file: tsig}}
zones:
  - name: gtm.test
    file: gtm.test.zone
    updates: {allow: [{key: acme, names: ["_acme-challenge.*"], types: [TXT]}]}
agents:
  in-fra: {url: "https://192.0.2.10:8054", token: {file: password}}
  in-ams:
    kafka: {brokers: ["192.0.2.20:9092"], topic: pointsman.calls}
    etcd: {endpoints: ["https://192.0.2.41:2379"]}
clusters:
  db:
    postgres:
      across: {fra: ["host=192.0.2.11 user=pointsman"], ams: ["host=192.0.2.21 user=pointsman"]}
regions:
  fra: {layers: {quorum: [db]}}
  ams: {layers: {quorum: [db]}}
services:
  shop:
    names: [shop.gtm.test]
    policy: {failover: [fra, ams]}
    switched_by: workflow
    answers: {fra: 192.0.2.1, ams: 192.0.2.2}
workflows:
  - {file: move-remotely.yaml, when: {region: fra, turns: [no_quorum, unreachable], for: 10s}}
