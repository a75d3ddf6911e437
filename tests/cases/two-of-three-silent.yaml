about: Two of three regions fall silent together and the third answers. That is a mass outage for all we can tell, and users are led to the third.
config: layers/three-sites.yaml
script:
  - {at: 61s, checks: {eu-west/reach/tcp: "silent: no answer within 2s", eu-west/service/tcp: "silent: no answer within 2s", us-east/reach/tcp: "silent: no answer within 2s"}}
until: 3m
expect: |
  0s         answers  table 1: shop = eu-west for 10s (policy failover); ledger = eu-west for 10s (not dialled yet: the policy's first choice)
  1m1s       world    eu-west/reach/tcp finds silent: no answer within 2s
  1m1s       world    eu-west/service/tcp finds silent: no answer within 2s
  1m1s       world    us-east/reach/tcp finds silent: no answer within 2s
  1m15s      flip     eu-west healthy -> unreachable (generation 1): eu-west/reach/tcp: no answer within 2s
  1m15s      flip     us-east healthy -> unreachable (generation 1): us-east/reach/tcp: no answer within 2s
  1m15s      trigger  move-ledger holding: eu-west changed health; the workflow starts in 10s
  1m15s      answers  table 2: shop = ap-south for 30s (policy failover); ledger = eu-west for 5s (not dialled yet: the policy's first choice)
  1m20s      answers  table 3: ledger = eu-west for 4s (not dialled yet: the policy's first choice)
  1m21s      answers  table 4: ledger = eu-west for 3s (not dialled yet: the policy's first choice)
  1m22s      answers  table 5: ledger = eu-west for 2s (not dialled yet: the policy's first choice)
  1m23s      answers  table 6: ledger = eu-west for 1s (not dialled yet: the policy's first choice)
  1m30s      trigger  move-ledger blocked: no possible target region is healthy
  1m30s5ms   answers  table 7: ledger = eu-west for 5s (not dialled yet: the policy's first choice)
  1m33s      stalled  test sees eu-west lost, and move-ledger has not failed over: no possible target region is healthy. To override: pointsman workflow run move-ledger --from eu-west --to us-east --even-if-unfit --reason 'eu-west is lost'
