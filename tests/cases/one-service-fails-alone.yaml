about: A service's own checks move that service alone, with failback and never-empty as for regions; one that a workflow switches stays, and what only monitors moves nobody.
config: layers/pointsman.yaml
script:
  - {at: 61s, checks: {shop/eu-west/service/tcp: "fail: no connection", eu-west/reach/tcp-2: "fail: only watched"}}
  - {at: 90s, checks: {ledger/eu-west/service/tcp: "fail: no connection"}}
  - {at: 2m, checks: {shop/eu-west/service/tcp: "unknown: no route of our own"}}
  - {at: 150s, checks: {shop/us-east/service/tcp: "fail: no connection"}}
  - {at: 170s, restart: true}
  - {at: 3m, checks: {shop/eu-west/service/tcp: pass, shop/us-east/service/tcp: pass}}
until: 5m
expect: |
  0s         answers  table 1: shop = eu-west for 10s (policy failover); blog = eu-west for 10s (policy failover); ledger = eu-west for 10s (not dialled yet: the policy's first choice)
  1m1s       world    eu-west/reach/tcp-2 finds fail: only watched
  1m1s       world    shop/eu-west/service/tcp finds fail: no connection
  1m5s       answers  table 2: shop = eu-west for 5s (policy failover)
  1m10s      place    shop in eu-west healthy -> unreachable: shop/eu-west/service/tcp: no connection
  1m10s      answers  table 3: shop = us-east for 10s (policy failover)
  1m30s      world    ledger/eu-west/service/tcp finds fail: no connection
  1m30s      answers  table 4: ledger = eu-west for 5s (not dialled yet: the policy's first choice)
  1m35s      place    ledger in eu-west healthy -> unreachable: ledger/eu-west/service/tcp: no connection
  1m35s      answers  table 5: ledger = eu-west for 10s (not dialled yet: the policy's first choice)
  2m         world    shop/eu-west/service/tcp finds unknown: no route of our own
  2m30s      world    shop/us-east/service/tcp finds fail: no connection
  2m30s      answers  table 6: shop = us-east for 5s (policy failover)
  2m35s      place    shop in us-east healthy -> unreachable: shop/us-east/service/tcp: no connection
  2m35s      answers  table 7: shop = eu-west + us-east for 10s (no region is fit: all_down is serve_all)
  2m50s      world    the process is killed and started again
  2m50s      answers  table 1001: shop = eu-west + us-east for 10s (no region is fit: all_down is serve_all); blog = eu-west for 10s (policy failover); ledger = eu-west for 10s (not dialled yet: the policy's first choice)
  3m         world    shop/eu-west/service/tcp finds pass
  3m         world    shop/us-east/service/tcp finds pass
  3m5s       answers  table 1002: shop = eu-west + us-east for 5s (no region is fit: all_down is serve_all)
  3m10s      place    shop in eu-west unreachable -> healthy: every layer passes
  3m10s      place    shop in us-east unreachable -> healthy: every layer passes
  3m10s      answers  table 1003: shop = eu-west for 10s (no region is in service, so one that waits for failback is used; policy failover)
  3m10s      duty     eu-west active -> held
  3m10s      duty     us-east active -> held
  3m31s      answers  table 1004: shop = eu-west for 9s (no region is in service, so one that waits for failback is used; policy failover)
  3m32s      answers  table 1005: shop = eu-west for 8s (no region is in service, so one that waits for failback is used; policy failover)
  3m33s      answers  table 1006: shop = eu-west for 7s (no region is in service, so one that waits for failback is used; policy failover)
  3m34s      answers  table 1007: shop = eu-west for 6s (no region is in service, so one that waits for failback is used; policy failover)
  3m35s      answers  table 1008: shop = eu-west for 5s (no region is in service, so one that waits for failback is used; policy failover)
  3m40s      answers  table 1009: shop = eu-west for 10s (policy failover)
  3m40s      duty     eu-west held -> active
  3m40s      duty     us-east held -> active
