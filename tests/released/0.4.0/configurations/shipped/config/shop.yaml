# A shop in two regions, with one workflow of each kind from workflows/. To try it out:
#
#     pointsman check --config shop.yaml
#     pointsman workflow plan shop-failover --from fra --config shop.yaml
#
# reference.yaml explains every key.
version: 1
mode: act
site: {name: fra1}
listen: {dns: ["0.0.0.0:53", "[::]:53"], http: "127.0.0.1:8053"}
zones: [{name: gtm.example.com, file: zones/gtm.example.com.zone}]
reload_guard: {enforce: true, strict: true}
store: {embedded: {path: state}}

clusters:
  orders-db:                    # one server in each region
    postgres:
      across:
        fra: ["host=orders.fra.example.com user=pointsman sslmode=require"]
        ams: ["host=orders.ams.example.com user=pointsman sslmode=require"]
  ledger-db:                    # a Patroni cluster in each region, of which one is a standby cluster
    postgres:
      across:
        fra: ["host=ledger1.fra.example.com user=pointsman", "host=ledger2.fra.example.com user=pointsman"]
        ams: ["host=ledger1.ams.example.com user=pointsman", "host=ledger2.ams.example.com user=pointsman"]
      patroni: {}

regions:
  fra:
    capacity_hook: {url: "https://scale.fra.example.com/pods"}
    layers:
      reach: [{http: {url: "https://fra.example.com/healthz"}}]
  ams:
    capacity_hook: {url: "https://scale.ams.example.com/pods"}
    layers:
      reach: [{http: {url: "https://ams.example.com/healthz"}}]

services:
  catalogue:                    # read-only and active/active: health alone moves its clients
    names: [storefront.gtm.example.com]
    policy: {weighted: {fra: 70, ams: 30}}
    answers: {fra: 192.0.2.10, ams: 198.51.100.10}
  cart:
    names: [cart.gtm.example.com]
    policy: {failover: [fra, ams]}
    switched_by: workflow       # cart and checkout move together, and after their database
    answers: {fra: 192.0.2.11, ams: 198.51.100.11}
  checkout:
    names: [checkout.gtm.example.com]
    policy: {failover: [fra, ams]}
    switched_by: workflow
    answers: {fra: 192.0.2.12, ams: 198.51.100.12}
  ledger:
    names: [ledger.gtm.example.com]
    policy: {failover: [fra, ams]}
    switched_by: workflow
    answers: {fra: 192.0.2.13, ams: 198.51.100.13}

agents:                         # on the database hosts; see database-host.yaml
  db-fra: {url: "https://orders.fra.example.com:8055", token: {credential: db-fra}}
  db-ams: {url: "https://orders.ams.example.com:8055", token: {credential: db-ams}}

workflows:
  - file: workflows/make-room.yaml
    when:
      - {region: fra, turns: [no_quorum, unreachable], for: 5s}
      - {region: ams, turns: [no_quorum, unreachable], for: 5s}
  - file: workflows/catalogue-away.yaml
    schedule:                   # a drill on the first Monday of each month, but not in December
      from: fra
      at: "10:00"
      zone: Europe/Berlin
      weekdays: mon
      days: 1-7
      except: [2026-12-01/2026-12-31, 2027-12-01/2027-12-31]
      drill: {}
  - file: workflows/shop-failover.yaml
    scope: own                  # also starts if only its own database fails
    when: {region: fra, turns: [no_quorum, unreachable], for: 20s}
  - file: workflows/ledger-failover.yaml
    scope: own
    when: {region: fra, turns: [no_quorum, unreachable], for: 20s}
  - file: workflows/shop-rejoin.yaml
    when:
      - {region: fra, returns: orders-db, for: 10s}
      - {region: ams, returns: orders-db, for: 10s}
  - file: workflows/shop-failback.yaml       # can also be started manually
    schedule:                   # the maintenance window; nothing happens while fra has the primary
      {from: ams, to: fra, if_writer_of: orders-db, at: "03:00", zone: Europe/Berlin, weekdays: [tue, wed, thu]}
