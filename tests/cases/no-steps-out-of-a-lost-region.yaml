about: A region that is lost is left at once, whatever steps the workflow takes otherwise.
config: steps/pointsman.yaml
script:
  - {at: 1m, checks: {eu-west/reach/tcp: "fail: connection refused"}}
until: 3m
expect: |
  0s         answers  table 1: cart = eu-west for 10s (not dialled yet: the policy's first choice)
  1m         world    eu-west/reach/tcp finds fail: connection refused
  1m         answers  table 2: cart = eu-west for 5s (not dialled yet: the policy's first choice)
  1m5s       flip     eu-west healthy -> unreachable (generation 1): eu-west/reach/tcp: connection refused
  1m5s       trigger  move holding: eu-west changed health; the workflow starts in 10s
  1m5s       answers  table 3: cart = eu-west for 5s (not dialled yet: the policy's first choice)
  1m10s      answers  table 4: cart = eu-west for 4s (not dialled yet: the policy's first choice)
  1m11s      answers  table 5: cart = eu-west for 3s (not dialled yet: the policy's first choice)
  1m12s      answers  table 6: cart = eu-west for 2s (not dialled yet: the policy's first choice)
  1m13s      answers  table 7: cart = eu-west for 1s (not dialled yet: the policy's first choice)
  1m15s10ms  answers  table 8: cart = us-east for 1s (dialled by move-8-xth3/dial: a workflow's stage)
  1m15s15ms  answers  table 9: cart = us-east for 10s (dialled by move-8-xth3/dial: a workflow's stage)
  1m15s20ms  over     move succeeded
