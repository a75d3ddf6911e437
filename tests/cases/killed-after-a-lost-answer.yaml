about: The promotion happened and the answer was lost; the stage is looked at, not repeated.
config: ../released/configurations/shipped/config/pointsman.yaml
script:
  - {at: 61s, voters: {sessions/eu-west: "n--"}, agents: {promote-database: [unknown]}}
until: 3m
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
  1m31s10ms  outcome  promote-database: unknown, the connection broke
  1m31s20ms  look     promote-database (database), attempt 1
  1m32s20ms  outcome  promote-database: applied, it was done
  1m32s30ms  call     demote-database (database), attempt 1
  1m32s30ms  answers  table 5: petstore = us-east for 5s (dialled by petstore-failover-19-xth3/dial: a workflow's stage)
  1m32s35ms  answers  table 6: petstore = us-east for 10s (dialled by petstore-failover-19-xth3/dial: a workflow's stage)
  1m33s30ms  outcome  demote-database: applied, done
  1m33s40ms  over     petstore-failover succeeded
