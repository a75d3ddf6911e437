# What must happen after a loss. To simulate it: pointsman test -c pointsman.yaml scenarios.yaml
version: 1
scenarios:
  - name: eu-west is lost
    lose: ["region:eu-west"]
    expect:
      # The old primary cannot be fenced, so the clients stay until an operator approves.
      - {workflow: failover, is: waiting_for_approval, within: 2m}
      - {service: shop, answers: [eu-west], until: 3m}
  - name: us-east is lost
    lose: ["region:us-east"]
    expect:
      - {service: shop, answers: [eu-west], until: 3m}
