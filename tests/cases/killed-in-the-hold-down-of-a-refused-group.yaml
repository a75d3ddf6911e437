about: Killed in the hold-down while all voters refuse connections. The next process knows that the group was well once, so that the workflow still starts.
config: ../released/configurations/shipped/config/pointsman.yaml
script:
  - {at: 61s, voters: {sessions/eu-west: "xxx"}}
  - {at: 75s, restart: true}
until: 5m
expect: |
  0s         answers  table 1: storefront = eu-west for 10s (policy failover); petstore = eu-west for 10s (not dialled yet: the policy's first choice)
  1m1s       world    sessions/eu-west is xxx
  1m5s       answers  table 2: storefront = eu-west for 5s (policy failover); petstore = eu-west for 5s (not dialled yet: the policy's first choice)
  1m10s      flip     eu-west healthy -> no_quorum (generation 1): eu-west/quorum/sessions: 3 of 3 voters refuse connections
  1m10s      trigger  petstore-failover holding: eu-west changed health; the workflow starts in 10s
  1m10s      answers  table 3: storefront = us-east for 10s (policy failover); petstore = eu-west for 5s (not dialled yet: the policy's first choice)
  1m15s      world    the process is killed and started again
  1m15s      trigger  petstore-failover holding: eu-west changed health; the workflow starts in 10s
  1m15s      answers  table 1001: storefront = us-east for 10s (policy failover); petstore = eu-west for 5s (not dialled yet: the policy's first choice)
  1m25s10ms  call     prescale (capacity), attempt 1
  1m25s10ms  call     promote-database (database), attempt 1
  1m26s10ms  outcome  prescale: applied, done
  1m26s10ms  outcome  promote-database: applied, done
  1m26s20ms  call     demote-database (database), attempt 1
  1m26s20ms  answers  table 1002: petstore = us-east for 5s (dialled by petstore-failover-29-g7zp/dial: a workflow's stage)
  1m26s25ms  answers  table 1003: petstore = us-east for 10s (dialled by petstore-failover-29-g7zp/dial: a workflow's stage)
  1m27s20ms  outcome  demote-database: applied, done
  1m27s30ms  over     petstore-failover succeeded
