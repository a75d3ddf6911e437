about: One region refuses connections while the anchors pass. The refusals are its own, and cost it no more time than without anchors.
config: layers/anchored-voters.yaml
script:
  - {at: 61s, checks: {eu-west/reach/tcp: "fail: connection refused"}, voters: {sessions/eu-west: xxx}}
until: 2m
expect: |
  0s         answers  table 1: shop = eu-west for 10s (policy failover); ledger = eu-west for 10s (not dialled yet: the policy's first choice)
  1m1s       world    eu-west/reach/tcp finds fail: connection refused
  1m1s       world    sessions/eu-west is xxx
  1m5s       answers  table 2: shop = eu-west for 5s (policy failover); ledger = eu-west for 5s (not dialled yet: the policy's first choice)
  1m10s      flip     eu-west healthy -> unreachable (generation 1): eu-west/reach/tcp: connection refused
  1m10s      trigger  move-ledger holding: eu-west changed health; the workflow starts in 2s
  1m10s      answers  table 3: shop = us-east for 10s (policy failover); ledger = eu-west for 1s (not dialled yet: the policy's first choice)
  1m12s10ms  call     tell (capacity), attempt 1
  1m13s10ms  outcome  tell: applied, done
  1m13s20ms  call     settle (wait), attempt 1
  1m14s20ms  outcome  settle: applied, done
  1m14s30ms  answers  table 4: ledger = us-east for 1s (dialled by move-ledger-18-xth3/dial: a workflow's stage)
  1m14s35ms  answers  table 5: ledger = us-east for 10s (dialled by move-ledger-18-xth3/dial: a workflow's stage)
  1m14s40ms  over     move-ledger succeeded
