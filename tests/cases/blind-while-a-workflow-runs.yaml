about: The uplink is lost in the middle of a workflow that waits for a word. The word is taken, and nothing is done on it before the site sees again.
config: layers/three-sites.yaml
script:
  - {at: 1s, agents: {tell: [ask, applied]}}
  - {at: 61s, checks: {eu-west/reach/tcp: "fail: connection refused"}}
  - {at: 82s, checks: {eu-west/reach/tcp: "silent: no answer within 2s", eu-west/service/tcp: "silent: no answer within 2s", us-east/reach/tcp: "silent: no answer within 2s", ap-south/reach/tcp: "silent: no answer within 2s"}}
  - {at: 2m, order: approve move-ledger tell --even-if-unfit}
  - {at: 3m, order: run move-ledger eu-west}
  - {at: 4m, checks: {eu-west/reach/tcp: "fail: connection refused", eu-west/service/tcp: pass, us-east/reach/tcp: pass, ap-south/reach/tcp: pass}}
until: 6m
expect: |
  0s         answers  table 1: shop = eu-west for 10s (policy failover); ledger = eu-west for 10s (not dialled yet: the policy's first choice)
  1m1s       world    eu-west/reach/tcp finds fail: connection refused
  1m5s       answers  table 2: shop = eu-west for 5s (policy failover); ledger = eu-west for 5s (not dialled yet: the policy's first choice)
  1m10s      flip     eu-west healthy -> unreachable (generation 1): eu-west/reach/tcp: connection refused
  1m10s      trigger  move-ledger holding: eu-west changed health; the workflow starts in 10s
  1m10s      answers  table 3: shop = us-east for 10s (policy failover); ledger = eu-west for 5s (not dialled yet: the policy's first choice)
  1m15s      answers  table 4: ledger = eu-west for 4s (not dialled yet: the policy's first choice)
  1m16s      answers  table 5: ledger = eu-west for 3s (not dialled yet: the policy's first choice)
  1m17s      answers  table 6: ledger = eu-west for 2s (not dialled yet: the policy's first choice)
  1m18s      answers  table 7: ledger = eu-west for 1s (not dialled yet: the policy's first choice)
  1m20s10ms  call     tell (capacity), attempt 1
  1m21s10ms  outcome  tell: asks: may it be done?
  1m21s15ms  answers  table 8: ledger = eu-west for 5s (not dialled yet: the policy's first choice)
  1m22s      world    ap-south/reach/tcp finds silent: no answer within 2s
  1m22s      world    eu-west/reach/tcp finds silent: no answer within 2s
  1m22s      world    eu-west/service/tcp finds silent: no answer within 2s
  1m22s      world    us-east/reach/tcp finds silent: no answer within 2s
  1m45s      blind    eu-west, us-east, ap-south stopped responding together, and no other target responds
  2m         order    approve move-ledger tell --even-if-unfit
  2m5ms      reply    move-ledger-11-xth3
  3m         order    run move-ledger eu-west
  3m         refused  no possible target region is healthy
  4m         world    ap-south/reach/tcp finds pass
  4m         world    eu-west/reach/tcp finds fail: connection refused
  4m         world    eu-west/service/tcp finds pass
  4m         world    us-east/reach/tcp finds pass
  4m18s      sighted  enough targets respond again
  4m18s5ms   call     tell (capacity), attempt 2, approved
  4m18s5ms   answers  table 11: ledger = eu-west for 1s (not dialled yet: the policy's first choice)
  4m19s5ms   outcome  tell: applied, done
  4m19s15ms  call     settle (wait), attempt 1
  4m20s15ms  outcome  settle: applied, done
  4m20s25ms  answers  table 12: ledger = us-east for 1s (dialled by move-ledger-11-xth3/dial: a workflow's stage)
  4m20s30ms  answers  table 13: ledger = us-east for 10s (dialled by move-ledger-11-xth3/dial: a workflow's stage)
  4m20s35ms  over     move-ledger succeeded
