about: A region is back and waits for a manual failback. An operator moves there, it does not work, and all is as before - the region still waits.
config: rollback/pointsman.yaml
script:
  - {at: 1m, checks: {eu-west/reach/tcp: "fail: connection refused"}}
  - {at: 2m, checks: {eu-west/reach/tcp: pass}}
  - {at: 4m, order: "undial search"}
  - {at: 5m, order: "run move us-east eu-west", agents: {dial.verify: [never]}}
until: 6m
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
  1m16s20ms  outcome  dial.verify: applied, done
  1m16s30ms  call     tell (exec), attempt 1
  1m17s30ms  outcome  tell: applied, done
  1m17s40ms  over     move succeeded
  2m         world    eu-west/reach/tcp finds pass
  2m10s      flip     eu-west unreachable -> healthy (generation 2): every layer passes
  2m10s      trigger  move idle
  2m10s      duty     eu-west active -> held
  3m1s       answers  table 10: catalogue = us-east for 9s (dialled by move-9-xth3/dial: a workflow's stage)
  3m2s       answers  table 11: catalogue = us-east for 8s (dialled by move-9-xth3/dial: a workflow's stage)
  3m3s       answers  table 12: catalogue = us-east for 7s (dialled by move-9-xth3/dial: a workflow's stage)
  3m4s       answers  table 13: catalogue = us-east for 6s (dialled by move-9-xth3/dial: a workflow's stage)
  3m5s       answers  table 14: catalogue = us-east for 5s (dialled by move-9-xth3/dial: a workflow's stage)
  3m10s      answers  table 15: catalogue = us-east for 10s (dialled by move-9-xth3/dial: a workflow's stage)
  4m         order    undial search
  4m         answers  table 16: search = us-east for 10s (policy failover)
  4m5ms      reply    the policy of search decides again; it was dialled: us-east 100 by move-9-xth3/dial: a workflow's stage
  5m         order    run move us-east eu-west
  5m5ms      answers  table 17: cart = us-east for 1s (dialled by move-9-xth3/dial: a workflow's stage); catalogue = us-east for 1s (dialled by move-9-xth3/dial: a workflow's stage); search = us-east for 1s (policy failover)
  5m5ms      reply    move-27-a325
  5m10ms     answers  table 18: cart = eu-west for 1s (dialled by move-27-a325/dial: a workflow's stage); catalogue = eu-west for 1s (dialled by move-27-a325/dial: a workflow's stage); search = eu-west for 1s (dialled by move-27-a325/dial: a workflow's stage)
  5m10ms     duty     eu-west held -> active
  5m15ms     answers  table 19: cart = eu-west for 10s (dialled by move-27-a325/dial: a workflow's stage); catalogue = eu-west for 10s (dialled by move-27-a325/dial: a workflow's stage); search = eu-west for 10s (dialled by move-27-a325/dial: a workflow's stage)
  5m20ms     call     dial.verify (wait), attempt 1
  5m1s20ms   outcome  dial.verify: not applied, it cannot be done
  5m1s30ms   answers  table 20: cart = us-east for 10s (dialled by move-27-a325/dial.rollback: a workflow's stage); catalogue = us-east for 10s (dialled by move-27-a325/dial.rollback: a workflow's stage); search = us-east for 10s (policy failover)
  5m1s30ms   duty     eu-west active -> held
  5m1s40ms   call     tell (exec), attempt 1
  5m2s40ms   outcome  tell: applied, done
  5m2s50ms   over     move failed
