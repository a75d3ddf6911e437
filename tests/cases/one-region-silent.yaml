about: One region falls silent while unrelated ones answer. It is withdrawn as soon as one of them has answered after it was asked, and the workflow moves.
config: layers/three-sites.yaml
script:
  - {at: 61s, checks: {eu-west/reach/tcp: "silent: no answer within 2s", eu-west/service/tcp: "silent: no answer within 2s"}}
  - {at: 3m, checks: {eu-west/reach/tcp: pass, eu-west/service/tcp: pass}}
until: 5m
expect: |
  0s         answers  table 1: shop = eu-west for 10s (policy failover); ledger = eu-west for 10s (not dialled yet: the policy's first choice)
  1m1s       world    eu-west/reach/tcp finds silent: no answer within 2s
  1m1s       world    eu-west/service/tcp finds silent: no answer within 2s
  1m5s       answers  table 2: shop = eu-west for 5s (policy failover); ledger = eu-west for 5s (not dialled yet: the policy's first choice)
  1m10s      flip     eu-west healthy -> unreachable (generation 1): eu-west/reach/tcp: no answer within 2s
  1m10s      trigger  move-ledger holding: eu-west changed health; the workflow starts in 10s
  1m10s      answers  table 3: shop = us-east for 10s (policy failover); ledger = eu-west for 5s (not dialled yet: the policy's first choice)
  1m15s      answers  table 4: ledger = eu-west for 4s (not dialled yet: the policy's first choice)
  1m16s      answers  table 5: ledger = eu-west for 3s (not dialled yet: the policy's first choice)
  1m17s      answers  table 6: ledger = eu-west for 2s (not dialled yet: the policy's first choice)
  1m18s      answers  table 7: ledger = eu-west for 1s (not dialled yet: the policy's first choice)
  1m20s10ms  call     tell (capacity), attempt 1
  1m21s10ms  outcome  tell: applied, done
  1m21s20ms  call     settle (wait), attempt 1
  1m22s20ms  outcome  settle: applied, done
  1m22s30ms  answers  table 8: ledger = us-east for 1s (dialled by move-ledger-12-xth3/dial: a workflow's stage)
  1m22s35ms  answers  table 9: ledger = us-east for 10s (dialled by move-ledger-12-xth3/dial: a workflow's stage)
  1m22s40ms  over     move-ledger succeeded
  3m         world    eu-west/reach/tcp finds pass
  3m         world    eu-west/service/tcp finds pass
  3m10s      flip     eu-west unreachable -> healthy (generation 2): every layer passes
  3m10s      trigger  move-ledger idle
  3m10s      duty     eu-west active -> held
  3m31s      answers  table 10: shop = us-east for 9s (policy failover)
  3m32s      answers  table 11: shop = us-east for 8s (policy failover)
  3m33s      answers  table 12: shop = us-east for 7s (policy failover)
  3m34s      answers  table 13: shop = us-east for 6s (policy failover)
  3m35s      answers  table 14: shop = us-east for 5s (policy failover)
  3m40s      answers  table 15: shop = eu-west for 10s (policy failover)
  3m40s      duty     eu-west held -> active
