about: A region that is healthy again before the hold-down is over starts no workflow; its answers return after the failback time.
config: ../released/configurations/shipped/config/pointsman.yaml
script:
  - {at: 61s, checks: {eu-west/service/http: "fail: status 503"}}
  - {at: 66s, checks: {eu-west/service/http: "pass"}, voters: {sessions/eu-west: "Lff"}}
  - {at: 121s, checks: {eu-west/service/http: "fail: status 503"}}
  - {at: 131s, checks: {eu-west/service/http: "pass"}}
until: 4m
expect: |
  0s         answers  table 1: storefront = eu-west for 10s (policy failover); petstore = eu-west for 10s (not dialled yet: the policy's first choice)
  1m1s       world    eu-west/service/http finds fail: status 503
  1m5s       answers  table 2: storefront = eu-west for 5s (policy failover); petstore = eu-west for 5s (not dialled yet: the policy's first choice)
  1m6s       world    eu-west/service/http finds pass
  1m6s       world    sessions/eu-west is Lff
  1m10s      answers  table 3: storefront = eu-west for 10s (policy failover); petstore = eu-west for 10s (not dialled yet: the policy's first choice)
  2m1s       world    eu-west/service/http finds fail: status 503
  2m5s       answers  table 4: storefront = eu-west for 5s (policy failover); petstore = eu-west for 5s (not dialled yet: the policy's first choice)
  2m10s      flip     eu-west healthy -> unreachable (generation 1): eu-west/service/http: status 503
  2m10s      trigger  petstore-failover holding: eu-west changed health; the workflow starts in 10s
  2m10s      answers  table 5: storefront = us-east for 10s (policy failover); petstore = eu-west for 5s (not dialled yet: the policy's first choice)
  2m11s      world    eu-west/service/http finds pass
  2m25s      flip     eu-west unreachable -> healthy (generation 2): every layer passes
  2m25s      trigger  petstore-failover idle
  2m25s      answers  table 6: petstore = eu-west for 10s (not dialled yet: the policy's first choice)
  2m25s      duty     eu-west active -> held
  3m16s      answers  table 7: storefront = us-east for 9s (policy failover)
  3m17s      answers  table 8: storefront = us-east for 8s (policy failover)
  3m18s      answers  table 9: storefront = us-east for 7s (policy failover)
  3m19s      answers  table 10: storefront = us-east for 6s (policy failover)
  3m20s      answers  table 11: storefront = us-east for 5s (policy failover)
  3m25s      answers  table 12: storefront = eu-west for 10s (policy failover)
  3m25s      duty     eu-west held -> active
