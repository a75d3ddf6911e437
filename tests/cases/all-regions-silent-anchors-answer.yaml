about: Every region falls silent while the anchors answer. It is a true outage, and the all-down policy has the word.
config: layers/anchored.yaml
script:
  - {at: 61s, checks: {eu-west/reach/tcp: "silent: no answer within 2s", eu-west/service/tcp: "silent: no answer within 2s", us-east/reach/tcp: "silent: no answer within 2s", ap-south/reach/tcp: "silent: no answer within 2s"}}
until: 3m
expect: |
  0s         answers  table 1: shop = eu-west for 10s (policy failover); ledger = eu-west for 10s (not dialled yet: the policy's first choice)
  1m1s       world    ap-south/reach/tcp finds silent: no answer within 2s
  1m1s       world    eu-west/reach/tcp finds silent: no answer within 2s
  1m1s       world    eu-west/service/tcp finds silent: no answer within 2s
  1m1s       world    us-east/reach/tcp finds silent: no answer within 2s
  1m5s       answers  table 2: shop = eu-west for 5s (policy failover); ledger = eu-west for 5s (not dialled yet: the policy's first choice)
  1m10s      flip     eu-west healthy -> unreachable (generation 1): eu-west/reach/tcp: no answer within 2s
  1m10s      flip     us-east healthy -> unreachable (generation 1): us-east/reach/tcp: no answer within 2s
  1m10s      trigger  move-ledger holding: eu-west changed health; the workflow starts in 10s
  1m10s      answers  table 3: shop = ap-south for 30s (policy failover); ledger = eu-west for 5s (not dialled yet: the policy's first choice)
  1m15s      answers  table 4: shop = ap-south for 15s (policy failover); ledger = eu-west for 4s (not dialled yet: the policy's first choice)
  1m16s      answers  table 5: ledger = eu-west for 3s (not dialled yet: the policy's first choice)
  1m17s      answers  table 6: ledger = eu-west for 2s (not dialled yet: the policy's first choice)
  1m18s      answers  table 7: ledger = eu-west for 1s (not dialled yet: the policy's first choice)
  1m20s      trigger  move-ledger blocked: no possible target region is healthy
  1m20s5ms   answers  table 8: ledger = eu-west for 5s (not dialled yet: the policy's first choice)
  1m28s      stalled  test sees eu-west lost, and move-ledger has not failed over: no possible target region is healthy. To override: pointsman workflow run move-ledger --from eu-west --to us-east --even-if-unfit --reason 'eu-west is lost'
  1m30s      flip     ap-south healthy -> unreachable (generation 1): ap-south/reach/tcp: no answer within 2s
  1m30s      answers  table 9: shop = eu-west + us-east + ap-south for 15s (no region is fit: all_down is serve_all)
