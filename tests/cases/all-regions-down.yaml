about: No region is fit. The all-down policy answers, and no workflow moves a role into a region that is no better.
config: ../released/configurations/shipped/config/pointsman.yaml
script:
  - {at: 61s, checks: {eu-west/service/http: "fail: status 503", us-east/service/http: "fail: status 503"}}
  - {at: 3m, checks: {us-east/service/http: "pass"}}
until: 5m
expect: |
  0s         answers  table 1: storefront = eu-west for 10s (policy failover); petstore = eu-west for 10s (not dialled yet: the policy's first choice)
  1m1s       world    eu-west/service/http finds fail: status 503
  1m1s       world    us-east/service/http finds fail: status 503
  1m5s       answers  table 2: storefront = eu-west for 5s (policy failover); petstore = eu-west for 5s (not dialled yet: the policy's first choice)
  1m10s      flip     eu-west healthy -> unreachable (generation 1): eu-west/service/http: status 503
  1m10s      flip     us-east healthy -> unreachable (generation 1): us-east/service/http: status 503
  1m10s      trigger  petstore-failover holding: eu-west changed health; the workflow starts in 10s
  1m10s      answers  table 3: storefront = eu-west + us-east for 15s (no region is fit: all_down is serve_all); petstore = eu-west for 5s (not dialled yet: the policy's first choice)
  1m20s      trigger  petstore-failover blocked: us-east is not fit to take over: unreachable
  1m28s      stalled  fra1 sees eu-west lost, and petstore-failover has not failed over: us-east is not fit to take over: unreachable. To override: pointsman workflow run petstore-failover --from eu-west --to us-east --even-if-unfit --reason 'eu-west is lost'
  3m         world    us-east/service/http finds pass
  3m         answers  table 4: storefront = eu-west + us-east for 10s (no region is fit: all_down is serve_all)
  3m5s       answers  table 5: storefront = eu-west + us-east for 5s (no region is fit: all_down is serve_all)
  3m10s      flip     us-east unreachable -> healthy (generation 2): every layer passes
  3m10s      trigger  petstore-failover holding: eu-west changed health; the workflow starts in 10s
  3m10s      answers  table 6: storefront = us-east for 10s (no region is in service, so one that waits for failback is used; policy failover)
  3m10s      duty     us-east active -> held
  3m20s10ms  call     prescale (capacity), attempt 1
  3m20s10ms  call     promote-database (database), attempt 1
  3m21s10ms  outcome  prescale: applied, done
  3m21s10ms  outcome  promote-database: applied, done
  3m21s20ms  call     demote-database (database), attempt 1
  3m21s20ms  answers  table 7: petstore = us-east for 5s (dialled by petstore-failover-24-xth3/dial: a workflow's stage)
  3m21s25ms  answers  table 8: petstore = us-east for 10s (dialled by petstore-failover-24-xth3/dial: a workflow's stage)
  3m22s20ms  outcome  demote-database: applied, done
  3m22s30ms  over     petstore-failover succeeded
  4m10s      answers  table 8: storefront = us-east for 10s (policy failover)
  4m10s      duty     us-east held -> active
