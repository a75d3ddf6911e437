about: The region that was left is lost, and the other one does not work either. Nobody is sent back into the lost one without an operator.
config: rollback/pointsman.yaml
script:
  - {at: 1m, checks: {eu-west/reach/tcp: "fail: connection refused"}, agents: {dial.verify: [never]}}
  - {at: 3m, checks: {eu-west/reach/tcp: pass}}
until: 5m
expect: |
  0s         answers  table 1: cart = eu-west for 10s (not dialled yet: the policy's first choice); catalogue = eu-west 60 + us-east 40 for 10s (policy weighted); search = eu-west for 10s (policy failover)
  1m         world    eu-west/reach/tcp finds fail: connection refused
  1m         answers  table 2: cart = eu-west for 5s (not dialled yet: the policy's first choice); catalogue = eu-west 60 + us-east 40 for 5s (policy weighted); search = eu-west for 5s (policy failover)
  1m5s       flip     eu-west healthy -> unreachable (generation 1): eu-west/reach/tcp: connection refused
  1m5s       trigger  move holding: eu-west changed health; the workflow starts in 10s
  1m5s       answers  table 3: cart = eu-west for 5s (not dialled yet: the policy's first choice); catalogue = us-east for 5s (policy weighted); search = us-east for 5s (policy failover)
  1m10s      answers  table 4: cart = eu-west for 4s (not dialled yet: the policy's first choice); catalogue = us-east for 4s (policy weighted); search = us-east for 4s (policy failover)
  1m11s      answers  table 5: cart = eu-west for 3s (not dialled yet: the policy's first choice); catalogue = us-east for 3s (policy weighted); search = us-east for 3s (policy failover)
  1m12s      answers  table 6: cart = eu-west for 2s (not dialled yet: the policy's first choice); catalogue = us-east for 2s (policy weighted); search = us-east for 2s (policy failover)
  1m13s      answers  table 7: cart = eu-west for 1s (not dialled yet: the policy's first choice); catalogue = us-east for 1s (policy weighted); search = us-east for 1s (policy failover)
  1m15s10ms  answers  table 8: cart = us-east for 1s (dialled by move-9-xth3/dial: a workflow's stage); catalogue = us-east for 1s (dialled by move-9-xth3/dial: a workflow's stage); search = us-east for 1s (dialled by move-9-xth3/dial: a workflow's stage)
  1m15s15ms  answers  table 9: cart = us-east for 10s (dialled by move-9-xth3/dial: a workflow's stage); catalogue = us-east for 10s (dialled by move-9-xth3/dial: a workflow's stage); search = us-east for 10s (dialled by move-9-xth3/dial: a workflow's stage)
  1m15s20ms  call     dial.verify (wait), attempt 1
  1m16s20ms  outcome  dial.verify: not applied, it cannot be done
  3m         world    eu-west/reach/tcp finds pass
  3m10s      flip     eu-west unreachable -> healthy (generation 2): every layer passes
  3m10s      trigger  move idle
  3m10s      duty     eu-west active -> held
  4m1s       answers  table 10: catalogue = us-east for 9s (dialled by move-9-xth3/dial: a workflow's stage)
  4m2s       answers  table 11: catalogue = us-east for 8s (dialled by move-9-xth3/dial: a workflow's stage)
  4m3s       answers  table 12: catalogue = us-east for 7s (dialled by move-9-xth3/dial: a workflow's stage)
  4m4s       answers  table 13: catalogue = us-east for 6s (dialled by move-9-xth3/dial: a workflow's stage)
  4m5s       answers  table 14: catalogue = us-east for 5s (dialled by move-9-xth3/dial: a workflow's stage)
  4m10s      answers  table 15: catalogue = us-east for 10s (dialled by move-9-xth3/dial: a workflow's stage)
