about: Two of three regions fall silent together with the anchors. It is our own uplink, though the third region answers. Once the anchors are back and one region is not, that one is withdrawn.
config: layers/anchored.yaml
script:
  - {at: 61s, checks: {eu-west/reach/tcp: "silent: no answer within 2s", eu-west/service/tcp: "silent: no answer within 2s", us-east/reach/tcp: "silent: no answer within 2s", self_check/tcp: "silent: no answer within 2s", self_check/tcp-2: "silent: no answer within 2s"}}
  - {at: 3m, checks: {us-east/reach/tcp: pass, self_check/tcp: pass, self_check/tcp-2: pass}}
until: 5m
expect: |
  0s         answers  table 1: shop = eu-west for 10s (policy failover); ledger = eu-west for 10s (not dialled yet: the policy's first choice)
  1m1s       world    eu-west/reach/tcp finds silent: no answer within 2s
  1m1s       world    eu-west/service/tcp finds silent: no answer within 2s
  1m1s       world    self_check/tcp finds silent: no answer within 2s
  1m1s       world    self_check/tcp-2 finds silent: no answer within 2s
  1m1s       world    us-east/reach/tcp finds silent: no answer within 2s
  1m10s      blind    eu-west, us-east failed together with the anchors of `self_check`
  3m         world    self_check/tcp finds pass
  3m         world    self_check/tcp-2 finds pass
  3m         world    us-east/reach/tcp finds pass
  3m18s      sighted  enough targets respond again
  3m20s      answers  table 3: shop = eu-west for 5s (policy failover); ledger = eu-west for 5s (not dialled yet: the policy's first choice)
  3m25s      flip     eu-west healthy -> unreachable (generation 1): eu-west/reach/tcp: no answer within 2s
  3m25s      trigger  move-ledger holding: eu-west changed health; the workflow starts in 10s
  3m25s      answers  table 4: shop = us-east for 10s (policy failover); ledger = eu-west for 5s (not dialled yet: the policy's first choice)
  3m30s      answers  table 5: ledger = eu-west for 4s (not dialled yet: the policy's first choice)
  3m31s      answers  table 6: ledger = eu-west for 3s (not dialled yet: the policy's first choice)
  3m32s      answers  table 7: ledger = eu-west for 2s (not dialled yet: the policy's first choice)
  3m33s      answers  table 8: ledger = eu-west for 1s (not dialled yet: the policy's first choice)
  3m35s10ms  call     tell (capacity), attempt 1
  3m36s10ms  outcome  tell: applied, done
  3m36s20ms  call     settle (wait), attempt 1
  3m37s20ms  outcome  settle: applied, done
  3m37s30ms  answers  table 9: ledger = us-east for 1s (dialled by move-ledger-25-xth3/dial: a workflow's stage)
  3m37s35ms  answers  table 10: ledger = us-east for 10s (dialled by move-ledger-25-xth3/dial: a workflow's stage)
  3m37s40ms  over     move-ledger succeeded
