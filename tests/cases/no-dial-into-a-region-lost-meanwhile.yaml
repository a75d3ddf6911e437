about: The region that is moved to fails before the dial. Clients stay where they are served, even if that is drained, unless an operator has known of that.
config: late/pointsman.yaml
script:
  - {at: 1m, order: "run move eu-west"}
  - {at: 90s, order: "drain eu-west 1h"}
  - {at: 2m, checks: {us-east/reach/tcp: "fail: connection refused"}}
  - {at: 4m, order: "cancel move"}
  - {at: 5m, order: "run move eu-west us-east --even-if-unfit"}
until: 8m
expect: |
  0s         answers  table 1: cart = eu-west for 10s (not dialled yet: the policy's first choice)
  1m         order    run move eu-west
  1m5ms      answers  table 2: cart = eu-west for 1s (not dialled yet: the policy's first choice)
  1m5ms      reply    move-5-xth3
  1m10ms     call     veto (approval), attempt 1
  1m1s10ms   outcome  veto: asks: Does anybody object?
  1m1s15ms   answers  table 3: cart = eu-west for 5s (not dialled yet: the policy's first choice)
  1m30s      order    drain eu-west 1h
  1m30s      duty     eu-west active -> drained
  1m30s5ms   reply    eu-west: drain by alice until 1970-01-01T01:01:30Z: scenario
                      still there until you move it: cart
                        pointsman workflow run move --from eu-west --to us-east --reason scenario
  2m         world    us-east/reach/tcp finds fail: connection refused
  2m5s       flip     us-east healthy -> unreachable (generation 1): us-east/reach/tcp: connection refused
  3m15ms     answers  table 5: cart = eu-west for 1s (not dialled yet: the policy's first choice)
  3m11s500ms answers  table 6: cart = eu-west for 5s (not dialled yet: the policy's first choice)
  4m         order    cancel move
  4m5ms      reply    move-5-xth3
  4m10ms     over     move cancelled
  4m10ms     answers  table 7: cart = eu-west for 10s (not dialled yet: the policy's first choice)
  5m         order    run move eu-west us-east --even-if-unfit
  5m5ms      answers  table 8: cart = eu-west for 1s (not dialled yet: the policy's first choice)
  5m5ms      reply    move-25-vfbe
  5m10ms     call     veto (approval), attempt 1
  5m1s10ms   outcome  veto: asks: Does anybody object?
  5m1s15ms   answers  table 9: cart = eu-west for 5s (not dialled yet: the policy's first choice)
  7m15ms     answers  table 10: cart = eu-west for 1s (not dialled yet: the policy's first choice)
  7m20ms     answers  table 11: cart = us-east for 1s (dialled by move-25-vfbe/dial: a workflow's stage)
  7m25ms     answers  table 12: cart = us-east for 15s (dialled by move-25-vfbe/dial: a workflow's stage)
  7m30ms     over     move succeeded_with_exceptions
