about: A firewall begins to reject what goes to one region and to the anchors. A refusal is an answer, and may be given by anybody on the way. The site is blind and holds. Once the anchors pass again and the region goes on refusing, it is withdrawn.
config: layers/anchored-voters.yaml
script:
  - {at: 61s, checks: {eu-west/reach/tcp: "fail: connection refused", self_check/tcp: "fail: connection refused", self_check/tcp-2: "fail: connection refused", self_check/tcp-3: "fail: connection refused"}, voters: {sessions/eu-west: xxx}}
  - {at: 10m, checks: {self_check/tcp: pass, self_check/tcp-2: pass, self_check/tcp-3: pass}}
until: 12m
expect: |
  0s         answers  table 1: shop = eu-west for 10s (policy failover); ledger = eu-west for 10s (not dialled yet: the policy's first choice)
  1m1s       world    eu-west/reach/tcp finds fail: connection refused
  1m1s       world    self_check/tcp finds fail: connection refused
  1m1s       world    self_check/tcp-2 finds fail: connection refused
  1m1s       world    self_check/tcp-3 finds fail: connection refused
  1m1s       world    sessions/eu-west is xxx
  1m10s      blind    eu-west failed together with the anchors of `self_check`
  10m        world    self_check/tcp finds pass
  10m        world    self_check/tcp-2 finds pass
  10m        world    self_check/tcp-3 finds pass
  10m8s      sighted  enough targets respond again
  10m10s     answers  table 3: shop = eu-west for 5s (policy failover); ledger = eu-west for 5s (not dialled yet: the policy's first choice)
  10m15s     flip     eu-west healthy -> unreachable (generation 1): eu-west/reach/tcp: connection refused
  10m15s     trigger  move-ledger holding: eu-west changed health; the workflow starts in 2s
  10m15s     answers  table 4: shop = us-east for 10s (policy failover); ledger = eu-west for 1s (not dialled yet: the policy's first choice)
  10m17s10ms call     tell (capacity), attempt 1
  10m18s10ms outcome  tell: applied, done
  10m18s20ms call     settle (wait), attempt 1
  10m19s20ms outcome  settle: applied, done
  10m19s30ms answers  table 5: ledger = us-east for 1s (dialled by move-ledger-29-xth3/dial: a workflow's stage)
  10m19s35ms answers  table 6: ledger = us-east for 10s (dialled by move-ledger-29-xth3/dial: a workflow's stage)
  10m19s40ms over     move-ledger succeeded
