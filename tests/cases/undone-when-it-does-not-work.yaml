about: Clients are sent to a region that turns out not to work for them. They return, each service as it was before.
config: rollback/pointsman.yaml
script:
  - {at: 30s, order: "run move eu-west", agents: {dial.verify: [never]}}
until: 1m
expect: |
  0s         answers  table 1: cart = eu-west for 10s (not dialled yet: the policy's first choice); catalogue = eu-west 60 + us-east 40 for 10s (policy weighted); search = eu-west for 10s (policy failover)
  30s        order    run move eu-west
  30s5ms     answers  table 2: cart = eu-west for 1s (not dialled yet: the policy's first choice); catalogue = eu-west 60 + us-east 40 for 1s (policy weighted); search = eu-west for 1s (policy failover)
  30s5ms     reply    move-5-xth3
  30s10ms    answers  table 3: cart = us-east for 1s (dialled by move-5-xth3/dial: a workflow's stage); catalogue = us-east for 1s (dialled by move-5-xth3/dial: a workflow's stage); search = us-east for 1s (dialled by move-5-xth3/dial: a workflow's stage)
  30s15ms    answers  table 4: cart = us-east for 10s (dialled by move-5-xth3/dial: a workflow's stage); catalogue = us-east for 10s (dialled by move-5-xth3/dial: a workflow's stage); search = us-east for 10s (dialled by move-5-xth3/dial: a workflow's stage)
  30s20ms    call     dial.verify (wait), attempt 1
  31s20ms    outcome  dial.verify: not applied, it cannot be done
  31s30ms    answers  table 5: cart = eu-west for 10s (dialled by move-5-xth3/dial.rollback: a workflow's stage); catalogue = eu-west 60 + us-east 40 for 10s (policy weighted); search = eu-west for 10s (policy failover)
  31s40ms    call     tell (exec), attempt 1
  32s40ms    outcome  tell: applied, done
  32s50ms    over     move failed
