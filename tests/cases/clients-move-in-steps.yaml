about: Clients move in steps, with a pause after each. They go back when something is amiss; and a region that is lost is left at once.
config: steps/pointsman.yaml
script:
  - {at: 1m, order: "run move eu-west"}
  - {at: 2m, order: "dial cart eu-west=100", agents: {dial.50.wait: [never]}}
  - {at: 3m, order: "run move eu-west"}
  - {at: 5m, checks: {eu-west/reach/tcp: "fail: connection refused"}}
until: 10m
expect: |
  0s         answers  table 1: cart = eu-west for 10s (not dialled yet: the policy's first choice)
  1m         order    run move eu-west
  1m5ms      answers  table 2: cart = eu-west for 1s (not dialled yet: the policy's first choice)
  1m5ms      reply    move-5-xth3
  1m10ms     answers  table 3: cart = eu-west 95 + us-east 5 for 1s (dialled by move-5-xth3/dial.5: a workflow's stage)
  1m20ms     call     dial.5.wait (wait), attempt 1
  1m1s20ms   outcome  dial.5.wait: applied, done
  1m1s30ms   answers  table 4: cart = eu-west 50 + us-east 50 for 1s (dialled by move-5-xth3/dial.50: a workflow's stage)
  1m1s40ms   call     dial.50.wait (wait), attempt 1
  1m2s40ms   outcome  dial.50.wait: applied, done
  1m2s50ms   answers  table 5: cart = us-east for 1s (dialled by move-5-xth3/dial: a workflow's stage)
  1m2s55ms   answers  table 6: cart = us-east for 10s (dialled by move-5-xth3/dial: a workflow's stage)
  1m2s60ms   over     move succeeded
  2m         order    dial cart eu-west=100
  2m         answers  table 7: cart = eu-west for 10s (dialled by alice: scenario)
  2m5ms      reply    cart is dialled: eu-west 100
  3m         order    run move eu-west
  3m5ms      answers  table 8: cart = eu-west for 1s (dialled by alice: scenario)
  3m5ms      reply    move-25-a325
  3m10ms     answers  table 9: cart = eu-west 95 + us-east 5 for 1s (dialled by move-25-a325/dial.5: a workflow's stage)
  3m20ms     call     dial.5.wait (wait), attempt 1
  3m1s20ms   outcome  dial.5.wait: applied, done
  3m1s30ms   answers  table 10: cart = eu-west 50 + us-east 50 for 1s (dialled by move-25-a325/dial.50: a workflow's stage)
  3m1s40ms   call     dial.50.wait (wait), attempt 1
  3m2s40ms   outcome  dial.50.wait: not applied, it cannot be done
  3m2s45ms   answers  table 11: cart = eu-west 50 + us-east 50 for 5s (dialled by move-25-a325/dial.50: a workflow's stage)
  3m2s50ms   answers  table 12: cart = eu-west for 5s (dialled by move-25-a325/dial.50.rollback: a workflow's stage)
  3m2s70ms   over     move failed
  3m2s70ms   answers  table 13: cart = eu-west for 10s (dialled by move-25-a325/dial.50.rollback: a workflow's stage)
  5m         world    eu-west/reach/tcp finds fail: connection refused
  5m         answers  table 14: cart = eu-west for 5s (dialled by move-25-a325/dial.50.rollback: a workflow's stage)
  5m5s       flip     eu-west healthy -> unreachable (generation 1): eu-west/reach/tcp: connection refused
  5m5s       trigger  move blocked: eu-west is unreachable, and us-east was left at 1970-01-01T00:02:00Z: the cooldown prevents an automatic move back until 1970-01-01T01:02:00Z; to move anyway: `pointsman workflow run move --from eu-west --to us-east --reason 'eu-west is unreachable'`
  5m5s       answers  table 15: cart = eu-west for 5s (dialled by move-25-a325/dial.50.rollback: a workflow's stage)
  5m23s      stalled  test sees eu-west lost, and move has not failed over: eu-west is unreachable, and us-east was left at 1970-01-01T00:02:00Z: the cooldown prevents an automatic move back until 1970-01-01T01:02:00Z; to move anyway: `pointsman workflow run move --from eu-west --to us-east --reason 'eu-west is unreachable'`. To override: pointsman workflow run move --from eu-west --to us-east --reason 'eu-west is lost'
