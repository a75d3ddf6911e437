channels:
  payments: {slack: {url: {credential: payments-slack}}}

clusters:
  orders:
    postgres:
      across:
        fra: ["host=orders.fra.example.com user=pointsman"]
        ams: ["host=orders.ams.example.com user=pointsman"]
      password: {credential: orders}
      silent_means: no_quorum
      application: {roles: [shop]}

services:
  billing:
    names: billing.gtm.example.com
    policy: {failover: [fra, ams]}
    switched_by: workflow
    answers: {fra: 192.0.2.21, ams: 198.51.100.21}
    layers: {fra: {service: [{tcp: "192.0.2.21:443"}]}, ams: {service: [{tcp: "198.51.100.21:443"}]}}
  cart:
    names: storefront.gtm.example.com
    policy: {failover: [fra, ams]}
    switched_by: workflow
    answers: {fra: 192.0.2.22, ams: 198.51.100.22}
    layers: {fra: {service: [{tcp: "192.0.2.22:443"}]}, ams: {service: [{tcp: "198.51.100.22:443"}]}}

workflows:
  - &failover
    name: billing
    file: ../workflows/failover.yaml
    scope: own
    when:
      - region: fra
        turns: [no_quorum, unreachable]
        for: 10s
      - region: ams
        turns: [no_quorum, unreachable]
        for: 10s
    parameters:
      service: billing
      database: orders
  - <<: *failover
    name: cart
    parameters:
      service: cart
      database: orders
    after: [billing]
