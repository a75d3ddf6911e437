about: The region is back and turns again while the workflow hangs. The second turn waits for the first execution; after that there is nothing left to move.
config: ../released/configurations/shipped/config/pointsman.yaml
script:
  - {at: 61s, voters: {sessions/eu-west: "n--"}, agents: {promote-database: [hangs]}}
  - {at: 100s, voters: {sessions/eu-west: "Lff"}}
  - {at: 3m, voters: {sessions/eu-west: "n--"}}
  - {at: 4m, agents: {promote-database: [applied]}}
  - {at: 5m16s, voters: {petstore-db: "sw"}}
until: 14m
expect: |
  0s         answers  table 1: storefront = eu-west for 10s (policy failover); petstore = eu-west for 10s (not dialled yet: the policy's first choice)
  1m1s       world    sessions/eu-west is n--
  1m15s      answers  table 3: storefront = eu-west for 5s (policy failover); petstore = eu-west for 5s (not dialled yet: the policy's first choice)
  1m20s      flip     eu-west healthy -> no_quorum (generation 1): eu-west/quorum/sessions: 1 of 3 voters answer and know of no leader (2 silent)
  1m20s      trigger  petstore-failover holding: eu-west changed health; the workflow starts in 10s
  1m20s      answers  table 4: storefront = us-east for 10s (policy failover); petstore = eu-west for 5s (not dialled yet: the policy's first choice)
  1m30s10ms  call     prescale (capacity), attempt 1
  1m30s10ms  call     promote-database (database), attempt 1
  1m31s10ms  outcome  prescale: applied, done
  1m40s      world    sessions/eu-west is Lff
  1m50s      flip     eu-west no_quorum -> healthy (generation 2): every layer passes
  1m50s      trigger  petstore-failover idle
  1m50s      duty     eu-west active -> held
  2m41s      answers  table 6: storefront = us-east for 9s (policy failover)
  2m42s      answers  table 7: storefront = us-east for 8s (policy failover)
  2m43s      answers  table 8: storefront = us-east for 7s (policy failover)
  2m44s      answers  table 9: storefront = us-east for 6s (policy failover)
  2m45s      answers  table 10: storefront = us-east for 5s (policy failover)
  2m50s      answers  table 11: storefront = eu-west for 10s (policy failover)
  2m50s      duty     eu-west held -> active
  3m         world    sessions/eu-west is n--
  3m10s      answers  table 13: storefront = eu-west for 5s (policy failover)
  3m15s      flip     eu-west healthy -> no_quorum (generation 3): eu-west/quorum/sessions: 1 of 3 voters answer and know of no leader (2 silent)
  3m15s      trigger  petstore-failover holding: eu-west changed health; the workflow starts in 10s
  3m15s      answers  table 14: storefront = us-east for 10s (policy failover)
  3m20s20ms  look     promote-database (database), attempt 1
  3m21s20ms  outcome  promote-database: not applied, it was not done
  3m21s811ms call     promote-database (database), attempt 2
  3m25s      trigger  petstore-failover blocked: workflow `petstore-failover` is in use by `petstore-failover-19-xth3`, which is not over
  5m11s821ms look     promote-database (database), attempt 2
  5m12s821ms outcome  promote-database: not applied, it was not done
  5m14s527ms call     promote-database (database), attempt 3
  5m15s527ms outcome  promote-database: applied, done
  5m15s537ms call     demote-database (database), attempt 1
  5m15s537ms answers  table 15: petstore = us-east for 5s (dialled by petstore-failover-19-xth3/dial: a workflow's stage)
  5m16s      world    petstore-db is sw
  5m16s537ms outcome  demote-database: applied, done
  5m16s547ms over     petstore-failover succeeded
  5m16s547ms trigger  petstore-failover idle: nothing to move out of eu-west
  5m16s547ms answers  table 16: petstore = us-east for 10s (dialled by petstore-failover-19-xth3/dial: a workflow's stage)
