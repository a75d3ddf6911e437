about: Services that are dialled together change in the same table, and not at all if one of them cannot.
config: group/pointsman.yaml
script:
  - {at: 1m, checks: {eu-west/reach/tcp: "fail: connection refused"}}
until: 90s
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
  1m16s10ms  outcome  settle: applied, done
  1m16s20ms  answers  table 8: cart = us-east for 1s (dialled by move-8-xth3/dial: a workflow's stage); checkout = us-east for 1s (dialled by move-8-xth3/dial: a workflow's stage)
  1m16s25ms  answers  table 9: cart = us-east for 10s (dialled by move-8-xth3/dial: a workflow's stage); checkout = us-east for 10s (dialled by move-8-xth3/dial: a workflow's stage)
  1m16s30ms  over     move succeeded
