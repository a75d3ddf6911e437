about: A layer that needs two of three checks holds with one of them lost, is unknown while the others could tip it, and fails when they cannot.
config: layers/pointsman.yaml
script:
  - {at: 61s, checks: {eu-west/service/tcp: "fail: no connection"}}
  - {at: 90s, checks: {eu-west/service/tcp-2: "unknown: no route of our own"}}
  - {at: 2m, checks: {eu-west/service/tcp-2: "fail: no connection"}}
  - {at: 150s, checks: {eu-west/service/tcp: pass}}
until: 4m
expect: |
  0s         answers  table 1: shop = eu-west for 10s (policy failover); blog = eu-west for 10s (policy failover); ledger = eu-west for 10s (not dialled yet: the policy's first choice)
  1m1s       world    eu-west/service/tcp finds fail: no connection
  1m30s      world    eu-west/service/tcp-2 finds unknown: no route of our own
  2m         world    eu-west/service/tcp-2 finds fail: no connection
  2m         answers  table 3: shop = eu-west for 5s (policy failover); blog = eu-west for 5s (policy failover); ledger = eu-west for 5s (not dialled yet: the policy's first choice)
  2m5s       flip     eu-west healthy -> unreachable (generation 1): eu-west/service/tcp: no connection (1 of 3 pass; 2 needed)
  2m5s       answers  table 4: shop = us-east for 10s (policy failover); blog = us-east for 10s (policy failover); ledger = eu-west for 10s (not dialled yet: the policy's first choice)
  2m30s      world    eu-west/service/tcp finds pass
  2m35s      answers  table 5: ledger = eu-west for 5s (not dialled yet: the policy's first choice)
  2m40s      flip     eu-west unreachable -> healthy (generation 2): every layer passes
  2m40s      answers  table 6: ledger = eu-west for 10s (not dialled yet: the policy's first choice)
  2m40s      duty     eu-west active -> held
  3m1s       answers  table 7: shop = us-east for 9s (policy failover); blog = us-east for 9s (policy failover)
  3m2s       answers  table 8: shop = us-east for 8s (policy failover); blog = us-east for 8s (policy failover)
  3m3s       answers  table 9: shop = us-east for 7s (policy failover); blog = us-east for 7s (policy failover)
  3m4s       answers  table 10: shop = us-east for 6s (policy failover); blog = us-east for 6s (policy failover)
  3m5s       answers  table 11: shop = us-east for 5s (policy failover); blog = us-east for 5s (policy failover)
  3m10s      answers  table 12: shop = eu-west for 10s (policy failover); blog = eu-west for 10s (policy failover)
  3m10s      duty     eu-west held -> active
