# Every kind of database whose writer a workflow can move.
version: 1
mode: act
site: {name: fra1}
listen: {dns: ["127.0.0.1:5353"]}
zones: [{name: gtm.test, file: gtm.test.zone}]
clusters:
  plain:
    postgres:
      across:
        fra: ["host=192.0.2.11 user=pointsman", "host=192.0.2.12 user=pointsman"]
        ams: ["host=192.0.2.21 user=pointsman dbname=shop sslmode=require"]
        lon: ["host=192.0.2.31 port=5433 user=pointsman"]
      password: {file: password}
      unreachable_writer: promote
      maximum_lag_on_failover: 16MiB
      maximum_lag_time_on_failover: 30s
      application: {roles: [app, reports], database: shop, proof: {user: app, password: {file: password}}}
  regional:
    postgres:
      across: {fra: ["host=192.0.2.13 user=pointsman"], ams: ["host=192.0.2.23 user=pointsman"]}
      patroni: {port: 8009, user: pointsman, password: {file: password}}
  spanning:
    postgres:
      across: {fra: ["host=192.0.2.14 user=pointsman"], ams: ["host=192.0.2.24 user=pointsman"]}
      patroni: {spans_regions: true}
  maria:
    mysql:
      across: {fra: ["192.0.2.15:3306", "192.0.2.16:3306"], ams: ["192.0.2.25:3306"]}
      user: pointsman
      password: {file: password}
      unreachable_writer: ask
      maximum_lag_on_failover: 0
      proof: {user: app}
      replication: {user: replica, password: {file: password}}
regions:
  fra: {layers: {quorum: [plain, regional, spanning, maria]}}
  ams: {layers: {quorum: [plain, regional, spanning, maria]}}
  lon: {layers: {quorum: [plain]}}
services:
  shop:
    names: [shop.gtm.test]
    policy: {failover: [fra, ams, lon]}
    switched_by: workflow
    answers: {fra: 192.0.2.1, ams: 192.0.2.2, lon: 192.0.2.3}
workflows:
  - {file: move-all.yaml, activate: ams, when: {region: fra, turns: [no_quorum, unreachable], for: 10s}}
