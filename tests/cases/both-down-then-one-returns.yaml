about: Both regions are down and the workflow has no target. It starts as soon as one of them is back.
config: ../released/configurations/shipped/config/pointsman.yaml
script:
  - {at: 61s, voters: {sessions/eu-west: "n--", sessions/us-east: "n--"}}
  - {at: 3m, voters: {sessions/us-east: "Lff"}}
until: 5m
expect: |
  0s         answers  table 1: storefront = eu-west for 10s (policy failover); petstore = eu-west for 10s (not dialled yet: the policy's first choice)
  1m1s       world    sessions/eu-west is n--
  1m1s       world    sessions/us-east is n--
  1m15s      answers  table 3: storefront = eu-west for 5s (policy failover); petstore = eu-west for 5s (not dialled yet: the policy's first choice)
  1m20s      flip     eu-west healthy -> no_quorum (generation 1): eu-west/quorum/sessions: 1 of 3 voters answer and know of no leader (2 silent)
  1m20s      flip     us-east healthy -> no_quorum (generation 1): us-east/quorum/sessions: 1 of 3 voters answer and know of no leader (2 silent)
  1m20s      trigger  petstore-failover holding: eu-west changed health; the workflow starts in 10s
  1m20s      answers  table 4: storefront = eu-west + us-east for 15s (no region is fit: all_down is serve_all); petstore = eu-west for 5s (not dialled yet: the policy's first choice)
  1m30s      trigger  petstore-failover blocked: us-east is not fit to take over: no_quorum
  1m38s      stalled  fra1 sees eu-west lost, and petstore-failover has not failed over: us-east is not fit to take over: no_quorum. To override: pointsman workflow run petstore-failover --from eu-west --to us-east --even-if-unfit --reason 'eu-west is lost'
  3m         world    sessions/us-east is Lff
  3m         answers  table 5: storefront = eu-west + us-east for 10s (no region is fit: all_down is serve_all)
  3m5s       answers  table 6: storefront = eu-west + us-east for 5s (no region is fit: all_down is serve_all)
  3m10s      flip     us-east no_quorum -> healthy (generation 2): every layer passes
  3m10s      trigger  petstore-failover holding: eu-west changed health; the workflow starts in 10s
  3m10s      answers  table 7: storefront = us-east for 10s (no region is in service, so one that waits for failback is used; policy failover)
  3m10s      duty     us-east active -> held
  3m20s10ms  call     prescale (capacity), attempt 1
  3m20s10ms  call     promote-database (database), attempt 1
  3m21s10ms  outcome  prescale: applied, done
  3m21s10ms  outcome  promote-database: applied, done
  3m21s20ms  call     demote-database (database), attempt 1
  3m21s20ms  answers  table 8: petstore = us-east for 5s (dialled by petstore-failover-31-xth3/dial: a workflow's stage)
  3m21s25ms  answers  table 9: petstore = us-east for 10s (dialled by petstore-failover-31-xth3/dial: a workflow's stage)
  3m22s20ms  outcome  demote-database: applied, done
  3m22s30ms  over     petstore-failover succeeded
  4m10s      answers  table 9: storefront = us-east for 10s (policy failover)
  4m10s      duty     us-east held -> active
