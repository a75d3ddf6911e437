about: The region that is left fails during the first step. All clients move at once, without the waits. That it was drained before has hurried nothing.
config: steps/pointsman.yaml
script:
  - {at: 1m, order: "run move eu-west", agents: {dial.5.wait: [hangs], dial.50.wait: [hangs]}}
  - {at: 90s, order: "drain eu-west 1h"}
  - {at: 2m, checks: {eu-west/reach/tcp: "fail: connection refused"}}
until: 3m
expect: |
  0s         answers  table 1: cart = eu-west for 10s (not dialled yet: the policy's first choice)
  1m         order    run move eu-west
  1m5ms      answers  table 2: cart = eu-west for 1s (not dialled yet: the policy's first choice)
  1m5ms      reply    move-5-xth3
  1m10ms     answers  table 3: cart = eu-west 95 + us-east 5 for 1s (dialled by move-5-xth3/dial.5: a workflow's stage)
  1m20ms     call     dial.5.wait (wait), attempt 1
  1m30s      order    drain eu-west 1h
  1m30s      duty     eu-west active -> drained
  1m30s5ms   reply    eu-west: drain by alice until 1970-01-01T01:01:30Z: scenario
                      still there until you move it: cart
                        pointsman workflow run move --from eu-west --to us-east --reason scenario
  2m         world    eu-west/reach/tcp finds fail: connection refused
  2m5s       flip     eu-west healthy -> unreachable (generation 1): eu-west/reach/tcp: connection refused
  2m5s       trigger  move holding: eu-west changed health; the workflow starts in 10s
  2m5s10ms   answers  table 4: cart = eu-west 50 + us-east 50 for 1s (dialled by move-5-xth3/dial.50: a workflow's stage)
  2m5s20ms   call     dial.50.wait (wait), attempt 1
  2m5s30ms   answers  table 5: cart = us-east for 1s (dialled by move-5-xth3/dial: a workflow's stage)
  2m5s35ms   answers  table 6: cart = us-east for 5s (dialled by move-5-xth3/dial: a workflow's stage)
  2m5s40ms   over     move succeeded
  2m6s       trigger  move idle: nothing to move out of eu-west
  2m6s       answers  table 7: cart = us-east for 10s (dialled by move-5-xth3/dial: a workflow's stage)
