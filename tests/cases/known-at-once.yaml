about: a failure brings the next look at once, and not a whole interval later; one that nothing confirms moves nobody; who passes again is looked at at once, too.
config: ../../config/pointsman.yaml
script:
  - {at: 61s, checks: {eu-west/service/http: "fail: status 503"}}
  - {at: 65s100ms, checks: {eu-west/service/http: "pass"}}
  - {at: 2m1s, checks: {eu-west/service/http: "fail: status 503"}}
  - {at: 3m1s, checks: {eu-west/service/http: "pass"}}
until: 4m30s
expect: |
  0s         answers  table 1: storefront = eu-west for 10s (policy failover); petstore = eu-west for 10s (not dialled yet: the policy's first choice)
  1m1s       world    eu-west/service/http finds fail: status 503
  1m5s       answers  table 2: storefront = eu-west for 5s (policy failover); petstore = eu-west for 5s (not dialled yet: the policy's first choice)
  1m5s100ms  world    eu-west/service/http finds pass
  1m5s300ms  answers  table 3: storefront = eu-west for 10s (policy failover); petstore = eu-west for 10s (not dialled yet: the policy's first choice)
  2m1s       world    eu-west/service/http finds fail: status 503
  2m5s300ms  answers  table 4: storefront = eu-west for 5s (policy failover); petstore = eu-west for 5s (not dialled yet: the policy's first choice)
  2m5s600ms  flip     eu-west healthy -> unreachable (generation 1): eu-west/service/http: status 503
  2m5s600ms  trigger  petstore-failover holding: eu-west changed health; the workflow starts in 10s
  2m5s600ms  answers  table 5: storefront = us-east for 10s (policy failover); petstore = eu-west for 5s (not dialled yet: the policy's first choice)
  2m10s      answers  table 6: petstore = eu-west for 4s (not dialled yet: the policy's first choice)
  2m11s      answers  table 7: petstore = eu-west for 3s (not dialled yet: the policy's first choice)
  2m12s      answers  table 8: petstore = eu-west for 2s (not dialled yet: the policy's first choice)
  2m13s      answers  table 9: petstore = eu-west for 1s (not dialled yet: the policy's first choice)
  2m15s610ms call     prescale (capacity), attempt 1
  2m15s610ms call     promote-database (database), attempt 1
  2m16s610ms outcome  prescale: applied, done
  2m16s610ms outcome  promote-database: applied, done
  2m16s620ms call     demote-database (database), attempt 1
  2m16s620ms answers  table 10: petstore = us-east for 1s (dialled by petstore-failover-16-xth3/dial: a workflow's stage)
  2m16s625ms answers  table 11: petstore = us-east for 10s (dialled by petstore-failover-16-xth3/dial: a workflow's stage)
  2m17s620ms outcome  demote-database: applied, done
  2m17s630ms over     petstore-failover succeeded
  3m1s       world    eu-west/service/http finds pass
  3m6s200ms  flip     eu-west unreachable -> healthy (generation 2): every layer passes
  3m6s200ms  trigger  petstore-failover idle
  3m6s200ms  duty     eu-west active -> held
  3m57s      answers  table 12: storefront = us-east for 9s (policy failover)
  3m58s      answers  table 13: storefront = us-east for 8s (policy failover)
  3m59s      answers  table 14: storefront = us-east for 7s (policy failover)
  4m         answers  table 15: storefront = us-east for 6s (policy failover)
  4m1s       answers  table 16: storefront = us-east for 5s (policy failover)
  4m7s       answers  table 17: storefront = eu-west for 10s (policy failover)
  4m7s       duty     eu-west held -> active
