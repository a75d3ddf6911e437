about: A firewall rejects what goes to a region's voters and to the anchors, while the region itself answers. No quorum is lost by that. When only the voters go on refusing, it is.
config: layers/anchored-voters.yaml
script:
  - {at: 61s, checks: {self_check/tcp: "fail: connection refused", self_check/tcp-2: "fail: connection refused", self_check/tcp-3: "fail: connection refused"}, voters: {sessions/eu-west: xxx}}
  - {at: 5m, checks: {self_check/tcp: pass, self_check/tcp-2: pass, self_check/tcp-3: pass}}
until: 7m
expect: |
  0s         answers  table 1: shop = eu-west for 10s (policy failover); ledger = eu-west for 10s (not dialled yet: the policy's first choice)
  1m1s       world    self_check/tcp finds fail: connection refused
  1m1s       world    self_check/tcp-2 finds fail: connection refused
  1m1s       world    self_check/tcp-3 finds fail: connection refused
  1m1s       world    sessions/eu-west is xxx
  5m         world    self_check/tcp finds pass
  5m         world    self_check/tcp-2 finds pass
  5m         world    self_check/tcp-3 finds pass
  5m5s       answers  table 3: shop = eu-west for 5s (policy failover); ledger = eu-west for 5s (not dialled yet: the policy's first choice)
  5m10s      flip     eu-west healthy -> no_quorum (generation 1): eu-west/quorum/sessions: 3 of 3 voters refuse connections
  5m10s      trigger  move-ledger holding: eu-west changed health; the workflow starts in 2s
  5m10s      answers  table 4: shop = us-east for 10s (policy failover); ledger = eu-west for 1s (not dialled yet: the policy's first choice)
  5m12s10ms  call     tell (capacity), attempt 1
  5m13s10ms  outcome  tell: applied, done
  5m13s20ms  call     settle (wait), attempt 1
  5m14s20ms  outcome  settle: applied, done
  5m14s30ms  answers  table 5: ledger = us-east for 1s (dialled by move-ledger-25-xth3/dial: a workflow's stage)
  5m14s35ms  answers  table 6: ledger = us-east for 10s (dialled by move-ledger-25-xth3/dial: a workflow's stage)
  5m14s40ms  over     move-ledger succeeded
