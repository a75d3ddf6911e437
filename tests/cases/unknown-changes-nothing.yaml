about: What cannot be measured changes nothing, however long; the first thing known behind it counts once.
config: ../released/configurations/shipped/config/pointsman.yaml
script:
  - {at: 61s, voters: {sessions/eu-west: "---"}}
  - {at: 3m, voters: {sessions/eu-west: "xx-"}}
  - {at: 5m, voters: {sessions/eu-west: "???"}}
  - {at: 6m, voters: {sessions/eu-west: "Lff"}}
until: 9m
expect: |
  0s         answers  table 1: storefront = eu-west for 10s (policy failover); petstore = eu-west for 10s (not dialled yet: the policy's first choice)
  1m1s       world    sessions/eu-west is ---
  3m         world    sessions/eu-west is xx-
  3m         answers  table 3: storefront = eu-west for 5s (policy failover); petstore = eu-west for 5s (not dialled yet: the policy's first choice)
  3m5s       flip     eu-west healthy -> no_quorum (generation 1): eu-west/quorum/sessions: 2 of 3 voters refuse connections
  3m5s       trigger  petstore-failover holding: eu-west changed health; the workflow starts in 10s
  3m5s       answers  table 4: storefront = us-east for 10s (policy failover); petstore = eu-west for 5s (not dialled yet: the policy's first choice)
  3m15s10ms  call     prescale (capacity), attempt 1
  3m15s10ms  call     promote-database (database), attempt 1
  3m16s10ms  outcome  prescale: applied, done
  3m16s10ms  outcome  promote-database: applied, done
  3m16s20ms  call     demote-database (database), attempt 1
  3m16s20ms  answers  table 5: petstore = us-east for 5s (dialled by petstore-failover-19-xth3/dial: a workflow's stage)
  3m16s25ms  answers  table 6: petstore = us-east for 10s (dialled by petstore-failover-19-xth3/dial: a workflow's stage)
  3m17s20ms  outcome  demote-database: applied, done
  3m17s30ms  over     petstore-failover succeeded
  5m         world    sessions/eu-west is ???
  6m         world    sessions/eu-west is Lff
  6m10s      flip     eu-west no_quorum -> healthy (generation 2): every layer passes
  6m10s      trigger  petstore-failover idle
  6m10s      duty     eu-west active -> held
  7m1s       answers  table 7: storefront = us-east for 9s (policy failover)
  7m2s       answers  table 8: storefront = us-east for 8s (policy failover)
  7m3s       answers  table 9: storefront = us-east for 7s (policy failover)
  7m4s       answers  table 10: storefront = us-east for 6s (policy failover)
  7m5s       answers  table 11: storefront = us-east for 5s (policy failover)
  7m10s      answers  table 12: storefront = eu-west for 10s (policy failover)
  7m10s      duty     eu-west held -> active
