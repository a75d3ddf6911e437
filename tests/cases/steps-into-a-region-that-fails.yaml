about: The region that gets the first clients fails, and they go back at once. That begins no cooldown, so that the workflow starts by itself when the other region is lost.
config: steps/pointsman.yaml
script:
  - {at: 1m, order: "run move eu-west", agents: {dial.5.wait: [hangs]}}
  - {at: 2m, checks: {us-east/reach/tcp: "fail: connection refused"}}
  - {at: 3m, checks: {us-east/reach/tcp: pass}}
  - {at: 5m, checks: {eu-west/reach/tcp: "fail: connection refused"}}
until: 6m
expect: |
  0s         answers  table 1: cart = eu-west for 10s (not dialled yet: the policy's first choice)
  1m         order    run move eu-west
  1m5ms      answers  table 2: cart = eu-west for 1s (not dialled yet: the policy's first choice)
  1m5ms      reply    move-5-xth3
  1m10ms     answers  table 3: cart = eu-west 95 + us-east 5 for 1s (dialled by move-5-xth3/dial.5: a workflow's stage)
  1m20ms     call     dial.5.wait (wait), attempt 1
  2m         world    us-east/reach/tcp finds fail: connection refused
  2m5s       flip     us-east healthy -> unreachable (generation 1): us-east/reach/tcp: connection refused
  2m5s5ms    answers  table 4: cart = eu-west 95 + us-east 5 for 5s (dialled by move-5-xth3/dial.5: a workflow's stage)
  2m5s10ms   answers  table 5: cart = eu-west for 5s (dialled by move-5-xth3/dial.5.rollback: a workflow's stage)
  2m5s20ms   over     move failed
  2m5s20ms   answers  table 6: cart = eu-west for 10s (dialled by move-5-xth3/dial.5.rollback: a workflow's stage)
  3m         world    us-east/reach/tcp finds pass
  3m10s      flip     us-east unreachable -> healthy (generation 2): every layer passes
  5m         world    eu-west/reach/tcp finds fail: connection refused
  5m         answers  table 7: cart = eu-west for 5s (dialled by move-5-xth3/dial.5.rollback: a workflow's stage)
  5m5s       flip     eu-west healthy -> unreachable (generation 1): eu-west/reach/tcp: connection refused
  5m5s       trigger  move holding: eu-west changed health; the workflow starts in 10s
  5m5s       answers  table 8: cart = eu-west for 5s (dialled by move-5-xth3/dial.5.rollback: a workflow's stage)
  5m10s      answers  table 9: cart = eu-west for 4s (dialled by move-5-xth3/dial.5.rollback: a workflow's stage)
  5m11s      answers  table 10: cart = eu-west for 3s (dialled by move-5-xth3/dial.5.rollback: a workflow's stage)
  5m12s      answers  table 11: cart = eu-west for 2s (dialled by move-5-xth3/dial.5.rollback: a workflow's stage)
  5m13s      answers  table 12: cart = eu-west for 1s (dialled by move-5-xth3/dial.5.rollback: a workflow's stage)
  5m15s10ms  answers  table 13: cart = us-east for 1s (dialled by move-24-a325/dial: a workflow's stage)
  5m15s15ms  answers  table 14: cart = us-east for 10s (dialled by move-24-a325/dial: a workflow's stage)
  5m15s20ms  over     move succeeded
