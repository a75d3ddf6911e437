about: "An approval with `on_failure: continue` waits for its whole time, and holds everything once it is declined."
config: late/pointsman.yaml
script:
  - {at: 1m, order: "run move eu-west"}
  - {at: 4m, order: "run move us-east"}
  - {at: 5m, order: "decline move veto"}
until: 10m
expect: |
  0s         answers  table 1: cart = eu-west for 10s (not dialled yet: the policy's first choice)
  1m         order    run move eu-west
  1m5ms      answers  table 2: cart = eu-west for 1s (not dialled yet: the policy's first choice)
  1m5ms      reply    move-5-xth3
  1m10ms     call     veto (approval), attempt 1
  1m1s10ms   outcome  veto: asks: Does anybody object?
  1m1s15ms   answers  table 3: cart = eu-west for 5s (not dialled yet: the policy's first choice)
  3m15ms     answers  table 4: cart = eu-west for 1s (not dialled yet: the policy's first choice)
  3m20ms     answers  table 5: cart = us-east for 1s (dialled by move-5-xth3/dial: a workflow's stage)
  3m25ms     answers  table 6: cart = us-east for 10s (dialled by move-5-xth3/dial: a workflow's stage)
  3m30ms     over     move succeeded_with_exceptions
  4m         order    run move us-east
  4m5ms      answers  table 7: cart = us-east for 1s (dialled by move-5-xth3/dial: a workflow's stage)
  4m5ms      reply    move-14-a325
  4m10ms     call     veto (approval), attempt 1
  4m1s10ms   outcome  veto: asks: Does anybody object?
  4m1s15ms   answers  table 8: cart = us-east for 5s (dialled by move-5-xth3/dial: a workflow's stage)
  5m         order    decline move veto
  5m5ms      reply    move-14-a325
