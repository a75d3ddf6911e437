about: A region dies while a spare target of the other one has long been dead. Whose silence that is will never be confirmed, and holds up no workflow.
config: layers/two-sites.yaml
script:
  - {at: 31s, checks: {us-east/reach/tcp-2: "silent: no answer within 2s"}}
  - {at: 61s, checks: {eu-west/reach/tcp: "silent: no answer within 2s"}}
until: 4m
expect: |
  0s         answers  table 1: ledger = eu-west for 10s (not dialled yet: the policy's first choice)
  31s        world    us-east/reach/tcp-2 finds silent: no answer within 2s
  1m1s       world    eu-west/reach/tcp finds silent: no answer within 2s
  1m5s       answers  table 2: ledger = eu-west for 5s (not dialled yet: the policy's first choice)
  1m10s      flip     eu-west healthy -> unreachable (generation 1): eu-west/reach/tcp: no answer within 2s
  1m10s      trigger  move-ledger holding: eu-west changed health; the workflow starts in 10s
  1m10s      answers  table 3: ledger = eu-west for 5s (not dialled yet: the policy's first choice)
  1m15s      answers  table 4: ledger = eu-west for 4s (not dialled yet: the policy's first choice)
  1m16s      answers  table 5: ledger = eu-west for 3s (not dialled yet: the policy's first choice)
  1m17s      answers  table 6: ledger = eu-west for 2s (not dialled yet: the policy's first choice)
  1m18s      answers  table 7: ledger = eu-west for 1s (not dialled yet: the policy's first choice)
  1m20s10ms  call     tell (capacity), attempt 1
  1m21s10ms  outcome  tell: applied, done
  1m21s20ms  call     settle (wait), attempt 1
  1m22s20ms  outcome  settle: applied, done
  1m22s30ms  answers  table 8: ledger = us-east for 1s (dialled by move-ledger-10-xth3/dial: a workflow's stage)
  1m22s35ms  answers  table 9: ledger = us-east for 10s (dialled by move-ledger-10-xth3/dial: a workflow's stage)
  1m22s40ms  over     move-ledger succeeded
