about: The region that is moved to has left the policy of one of the services meanwhile; the other one stays too.
config: group/pointsman.yaml
script:
  - {at: 1m, checks: {eu-west/reach/tcp: "fail: connection refused"}}
  - {at: 75500ms, reload: group/without-checkout.yaml}
until: 2m
expect: |
  0s         answers  table 1: cart = eu-west for 10s (not dialled yet: the policy's first choice); checkout = eu-west for 10s (not dialled yet: the policy's first choice)
  1m         world    eu-west/reach/tcp finds fail: connection refused
  1m         answers  table 2: cart = eu-west for 5s (not dialled yet: the policy's first choice); checkout = eu-west for 5s (not dialled yet: the policy's first choice)
  1m5s       flip     eu-west healthy -> unreachable (generation 1): eu-west/reach/tcp: connection refused
  1m5s       trigger  move holding: eu-west changed health; the workflow starts in 10s
  1m5s       answers  table 3: cart = eu-west for 5s (not dialled yet: the policy's first choice); checkout = eu-west for 5s (not dialled yet: the policy's first choice)
  1m10s      answers  table 4: cart = eu-west for 4s (not dialled yet: the policy's first choice); checkout = eu-west for 4s (not dialled yet: the policy's first choice)
  1m11s      answers  table 5: cart = eu-west for 3s (not dialled yet: the policy's first choice); checkout = eu-west for 3s (not dialled yet: the policy's first choice)
  1m12s      answers  table 6: cart = eu-west for 2s (not dialled yet: the policy's first choice); checkout = eu-west for 2s (not dialled yet: the policy's first choice)
  1m13s      answers  table 7: cart = eu-west for 1s (not dialled yet: the policy's first choice); checkout = eu-west for 1s (not dialled yet: the policy's first choice)
  1m15s10ms  call     settle (wait), attempt 1
  1m15s500ms world    group/without-checkout.yaml is applied
  1m15s500ms answers  table 8: cart = eu-west for 1s (not dialled yet: the policy's first choice); checkout = eu-west for 1s (not dialled yet: the policy's first choice)
  1m16s10ms  outcome  settle: applied, done
  1m17s35ms  answers  table 9: cart = eu-west for 5s (not dialled yet: the policy's first choice); checkout = eu-west for 5s (not dialled yet: the policy's first choice)
  1m33s5ms   answers  table 10: cart = eu-west for 1s (not dialled yet: the policy's first choice); checkout = eu-west for 1s (not dialled yet: the policy's first choice)
  1m34s25ms  answers  table 11: cart = eu-west for 5s (not dialled yet: the policy's first choice); checkout = eu-west for 5s (not dialled yet: the policy's first choice)
  1m50s5ms   answers  table 12: cart = eu-west for 1s (not dialled yet: the policy's first choice); checkout = eu-west for 1s (not dialled yet: the policy's first choice)
  1m51s25ms  answers  table 13: cart = eu-west for 5s (not dialled yet: the policy's first choice); checkout = eu-west for 5s (not dialled yet: the policy's first choice)
