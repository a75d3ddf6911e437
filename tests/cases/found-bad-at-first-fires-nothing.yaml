about: A region that is found bad when the daemon starts is left out of DNS and starts no workflow; role changes arm once it was seen healthy.
config: ../released/configurations/shipped/config/pointsman.yaml
script:
  - {at: 0s, checks: {eu-west/reach/tcp: "fail: connection refused"}}
  - {at: 2m, checks: {eu-west/reach/tcp: "pass"}}
  - {at: 4m, checks: {eu-west/reach/tcp: "fail: connection refused"}}
until: 5m
expect: |
  0s         world    eu-west/reach/tcp finds fail: connection refused
  0s         trigger  petstore-failover blocked: eu-west was never seen healthy: role changes are not armed for it
  0s         answers  table 1: storefront = us-east for 10s (policy failover); petstore = eu-west for 5s (not dialled yet: the policy's first choice)
  18s        stalled  fra1 sees eu-west lost, and petstore-failover has not failed over: eu-west was never seen healthy: role changes are not armed for it. To override: pointsman workflow run petstore-failover --from eu-west --to us-east --reason 'eu-west is lost'
  2m         world    eu-west/reach/tcp finds pass
  2m10s      flip     eu-west unreachable -> healthy (generation 1): every layer passes
  2m10s      trigger  petstore-failover idle
  2m10s      answers  table 2: storefront = eu-west for 10s (policy failover); petstore = eu-west for 10s (not dialled yet: the policy's first choice)
  4m         world    eu-west/reach/tcp finds fail: connection refused
  4m         answers  table 3: storefront = eu-west for 5s (policy failover); petstore = eu-west for 5s (not dialled yet: the policy's first choice)
  4m5s       flip     eu-west healthy -> unreachable (generation 2): eu-west/reach/tcp: connection refused
  4m5s       trigger  petstore-failover holding: eu-west changed health; the workflow starts in 10s
  4m5s       answers  table 4: storefront = us-east for 10s (policy failover); petstore = eu-west for 5s (not dialled yet: the policy's first choice)
  4m15s10ms  call     prescale (capacity), attempt 1
  4m15s10ms  call     promote-database (database), attempt 1
  4m16s10ms  outcome  prescale: applied, done
  4m16s10ms  outcome  promote-database: applied, done
  4m16s20ms  call     demote-database (database), attempt 1
  4m16s20ms  answers  table 5: petstore = us-east for 5s (dialled by petstore-failover-21-xth3/dial: a workflow's stage)
  4m16s25ms  answers  table 6: petstore = us-east for 10s (dialled by petstore-failover-21-xth3/dial: a workflow's stage)
  4m17s20ms  outcome  demote-database: applied, done
  4m17s30ms  over     petstore-failover succeeded
