about: One region has been silent for long when another one falls silent. That is no sign of blindness, the third one answers; and a site that starts in the dark holds what it knew.
config: layers/three-sites.yaml
script:
  - {at: 61s, checks: {us-east/reach/tcp: "silent: no answer within 2s"}}
  - {at: 20m, checks: {eu-west/reach/tcp: "silent: no answer within 2s", eu-west/service/tcp: "silent: no answer within 2s"}}
  - {at: 22m, checks: {eu-west/reach/tcp: pass, eu-west/service/tcp: pass, us-east/reach/tcp: pass}}
  - {at: 24m, restart: true, checks: {eu-west/reach/tcp: "silent: no answer within 2s", eu-west/service/tcp: "silent: no answer within 2s", us-east/reach/tcp: "silent: no answer within 2s", ap-south/reach/tcp: "silent: no answer within 2s"}}
  - {at: 26m, checks: {eu-west/reach/tcp: pass, eu-west/service/tcp: pass, us-east/reach/tcp: pass, ap-south/reach/tcp: pass}}
until: 28m
expect: |
  0s         answers  table 1: shop = eu-west for 10s (policy failover); ledger = eu-west for 10s (not dialled yet: the policy's first choice)
  1m1s       world    us-east/reach/tcp finds silent: no answer within 2s
  1m10s      flip     us-east healthy -> unreachable (generation 1): us-east/reach/tcp: no answer within 2s
  20m        world    eu-west/reach/tcp finds silent: no answer within 2s
  20m        world    eu-west/service/tcp finds silent: no answer within 2s
  20m        answers  table 2: shop = eu-west for 5s (policy failover); ledger = eu-west for 5s (not dialled yet: the policy's first choice)
  20m15s     flip     eu-west healthy -> unreachable (generation 1): eu-west/reach/tcp: no answer within 2s
  20m15s     trigger  move-ledger holding: eu-west changed health; the workflow starts in 10s
  20m15s     answers  table 3: shop = ap-south for 30s (policy failover); ledger = eu-west for 5s (not dialled yet: the policy's first choice)
  20m20s     answers  table 4: ledger = eu-west for 4s (not dialled yet: the policy's first choice)
  20m21s     answers  table 5: ledger = eu-west for 3s (not dialled yet: the policy's first choice)
  20m22s     answers  table 6: ledger = eu-west for 2s (not dialled yet: the policy's first choice)
  20m23s     answers  table 7: ledger = eu-west for 1s (not dialled yet: the policy's first choice)
  20m30s     trigger  move-ledger blocked: no possible target region is healthy
  20m30s5ms  answers  table 8: ledger = eu-west for 5s (not dialled yet: the policy's first choice)
  20m33s     stalled  test sees eu-west lost, and move-ledger has not failed over: no possible target region is healthy. To override: pointsman workflow run move-ledger --from eu-west --to us-east --even-if-unfit --reason 'eu-west is lost'
  22m        world    eu-west/reach/tcp finds pass
  22m        world    eu-west/service/tcp finds pass
  22m        world    us-east/reach/tcp finds pass
  22m10s     flip     eu-west unreachable -> healthy (generation 2): every layer passes
  22m10s     flip     us-east unreachable -> healthy (generation 2): every layer passes
  22m10s     trigger  move-ledger idle
  22m10s     answers  table 9: ledger = eu-west for 10s (not dialled yet: the policy's first choice)
  22m10s     duty     eu-west active -> held
  22m10s     duty     us-east active -> held
  22m10s5ms  answers  table 10: shop = ap-south for 29s (policy failover)
  22m12s     answers  table 11: shop = ap-south for 28s (policy failover)
  22m13s     answers  table 12: shop = ap-south for 27s (policy failover)
  22m14s     answers  table 13: shop = ap-south for 26s (policy failover)
  22m15s     answers  table 14: shop = ap-south for 25s (policy failover)
  22m16s     answers  table 15: shop = ap-south for 24s (policy failover)
  22m17s     answers  table 16: shop = ap-south for 23s (policy failover)
  22m18s     answers  table 17: shop = ap-south for 22s (policy failover)
  22m19s     answers  table 18: shop = ap-south for 21s (policy failover)
  22m20s     answers  table 19: shop = ap-south for 20s (policy failover)
  22m21s     answers  table 20: shop = ap-south for 19s (policy failover)
  22m22s     answers  table 21: shop = ap-south for 18s (policy failover)
  22m23s     answers  table 22: shop = ap-south for 17s (policy failover)
  22m24s     answers  table 23: shop = ap-south for 16s (policy failover)
  22m25s     answers  table 24: shop = ap-south for 15s (policy failover)
  22m26s     answers  table 25: shop = ap-south for 14s (policy failover)
  22m27s     answers  table 26: shop = ap-south for 13s (policy failover)
  22m28s     answers  table 27: shop = ap-south for 12s (policy failover)
  22m29s     answers  table 28: shop = ap-south for 11s (policy failover)
  22m30s     answers  table 29: shop = ap-south for 10s (policy failover)
  22m31s     answers  table 30: shop = ap-south for 9s (policy failover)
  22m32s     answers  table 31: shop = ap-south for 8s (policy failover)
  22m33s     answers  table 32: shop = ap-south for 7s (policy failover)
  22m34s     answers  table 33: shop = ap-south for 6s (policy failover)
  22m35s     answers  table 34: shop = ap-south for 5s (policy failover)
  22m40s     answers  table 35: shop = eu-west for 10s (policy failover)
  22m40s     duty     eu-west held -> active
  22m40s     duty     us-east held -> active
  24m        world    ap-south/reach/tcp finds silent: no answer within 2s
  24m        world    eu-west/reach/tcp finds silent: no answer within 2s
  24m        world    eu-west/service/tcp finds silent: no answer within 2s
  24m        world    us-east/reach/tcp finds silent: no answer within 2s
  24m        world    the process is killed and started again
  24m        answers  table 1001: shop = eu-west for 15s (policy failover); ledger = eu-west for 15s (not dialled yet: the policy's first choice)
  24m15s     blind    eu-west, us-east, ap-south stopped responding together, and no other target responds
  26m        world    ap-south/reach/tcp finds pass
  26m        world    eu-west/reach/tcp finds pass
  26m        world    eu-west/service/tcp finds pass
  26m        world    us-east/reach/tcp finds pass
  26m        answers  table 1002: shop = eu-west for 10s (policy failover); ledger = eu-west for 10s (not dialled yet: the policy's first choice)
  26m18s     sighted  enough targets respond again
