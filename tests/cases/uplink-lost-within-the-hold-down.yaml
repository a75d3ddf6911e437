about: A region fails, and our uplink is lost before the workflow's hold-down is over. As long as it is undecided whose silence it is, no role changes; the workflow starts when the site sees again and the region is still lost.
config: layers/three-sites.yaml
script:
  - {at: 61s, checks: {eu-west/reach/tcp: "fail: connection refused"}}
  - {at: 72s, checks: {eu-west/reach/tcp: "silent: no answer within 2s", eu-west/service/tcp: "silent: no answer within 2s", us-east/reach/tcp: "silent: no answer within 2s", ap-south/reach/tcp: "silent: no answer within 2s"}}
  - {at: 4m, checks: {eu-west/reach/tcp: "fail: connection refused", eu-west/service/tcp: pass, us-east/reach/tcp: pass, ap-south/reach/tcp: pass}}
until: 6m
expect: |
  0s         answers  table 1: shop = eu-west for 10s (policy failover); ledger = eu-west for 10s (not dialled yet: the policy's first choice)
  1m1s       world    eu-west/reach/tcp finds fail: connection refused
  1m5s       answers  table 2: shop = eu-west for 5s (policy failover); ledger = eu-west for 5s (not dialled yet: the policy's first choice)
  1m10s      flip     eu-west healthy -> unreachable (generation 1): eu-west/reach/tcp: connection refused
  1m10s      trigger  move-ledger holding: eu-west changed health; the workflow starts in 10s
  1m10s      answers  table 3: shop = us-east for 10s (policy failover); ledger = eu-west for 5s (not dialled yet: the policy's first choice)
  1m12s      world    ap-south/reach/tcp finds silent: no answer within 2s
  1m12s      world    eu-west/reach/tcp finds silent: no answer within 2s
  1m12s      world    eu-west/service/tcp finds silent: no answer within 2s
  1m12s      world    us-east/reach/tcp finds silent: no answer within 2s
  1m15s      answers  table 4: ledger = eu-west for 4s (not dialled yet: the policy's first choice)
  1m16s      answers  table 5: ledger = eu-west for 3s (not dialled yet: the policy's first choice)
  1m17s      answers  table 6: ledger = eu-west for 2s (not dialled yet: the policy's first choice)
  1m18s      answers  table 7: ledger = eu-west for 1s (not dialled yet: the policy's first choice)
  1m28s      stalled  test sees eu-west lost, and move-ledger has not failed over: eu-west changed health; the workflow starts as soon as eu-west can be measured. To override: pointsman workflow run move-ledger --from eu-west --to us-east --reason 'eu-west is lost'
  1m30s      blind    eu-west, us-east, ap-south stopped responding together, and no other target responds
  3m15s      answers  table 9: ledger = eu-west for 5s (not dialled yet: the policy's first choice)
  4m         world    ap-south/reach/tcp finds pass
  4m         world    eu-west/reach/tcp finds fail: connection refused
  4m         world    eu-west/service/tcp finds pass
  4m         world    us-east/reach/tcp finds pass
  4m18s      sighted  enough targets respond again
  4m18s10ms  call     tell (capacity), attempt 1
  4m19s10ms  outcome  tell: applied, done
  4m19s20ms  call     settle (wait), attempt 1
  4m20s20ms  outcome  settle: applied, done
  4m20s30ms  answers  table 11: ledger = us-east for 5s (dialled by move-ledger-20-xth3/dial: a workflow's stage)
  4m20s35ms  answers  table 12: ledger = us-east for 10s (dialled by move-ledger-20-xth3/dial: a workflow's stage)
  4m20s40ms  over     move-ledger succeeded
