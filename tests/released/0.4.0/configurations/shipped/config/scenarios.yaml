# What must happen after a loss, for pointsman.yaml. Run it with: pointsman test -c pointsman.yaml scenarios.yaml
version: 1
scenarios:
  - name: eu-west is lost
    lose: [eu-west]
    expect:
      - {region: eu-west, is: unreachable, within: 15s}
      - {service: storefront, answers: [us-east], within: 15s}
      # The old primary cannot be fenced, so an operator decides. Until then petstore stays where its primary is.
      - {workflow: petstore-failover, is: waiting_for_approval, within: 1m}
      - {service: petstore, answers: [eu-west], until: 5m}

  - name: etcd in eu-west loses its quorum
    lose: ["quorum:sessions/eu-west"]
    expect:
      - {region: eu-west, is: no_quorum, within: 20s}
      - {workflow: petstore-failover, is: succeeded, within: 40s}
      - {service: petstore.gtm.example.com, client: 192.0.2.7, answers: [198.51.100.20], within: 40s}

  - name: us-east is lost
    lose: [us-east]
    expect:
      - {service: storefront, answers: [eu-west], until: 5m}
      - {workflow: petstore-failover, is: not_started, until: 5m}

  - name: the store fails together with eu-west
    lose: [eu-west, store]
    expect:
      - {service: storefront, answers: [us-east], within: 15s}
      - {workflow: petstore-failover, is: blocked, within: 1m}
