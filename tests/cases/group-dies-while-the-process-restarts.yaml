about: A group dies while the process is away. What the process before it has seen well is not taken for a wrong address.
config: ../released/configurations/shipped/config/pointsman.yaml
script:
  - {at: 61s, voters: {sessions/eu-west: "xxx"}, restart: true}
until: 5m
expect: |
  0s         answers  table 1: storefront = eu-west for 10s (policy failover); petstore = eu-west for 10s (not dialled yet: the policy's first choice)
  1m1s       world    sessions/eu-west is xxx
  1m1s       world    the process is killed and started again
  1m1s       answers  table 1001: storefront = eu-west for 10s (policy failover); petstore = eu-west for 10s (not dialled yet: the policy's first choice)
  1m6s       flip     eu-west healthy -> no_quorum (generation 1): eu-west/quorum/sessions: 3 of 3 voters refuse connections
  1m6s       trigger  petstore-failover holding: eu-west changed health; the workflow starts in 10s
  1m6s       answers  table 1002: storefront = us-east for 10s (policy failover); petstore = eu-west for 5s (not dialled yet: the policy's first choice)
  1m16s10ms  call     prescale (capacity), attempt 1
  1m16s10ms  call     promote-database (database), attempt 1
  1m17s10ms  outcome  prescale: applied, done
  1m17s10ms  outcome  promote-database: applied, done
  1m17s20ms  call     demote-database (database), attempt 1
  1m17s20ms  answers  table 1003: petstore = us-east for 5s (dialled by petstore-failover-26-g7zp/dial: a workflow's stage)
  1m17s25ms  answers  table 1004: petstore = us-east for 10s (dialled by petstore-failover-26-g7zp/dial: a workflow's stage)
  1m18s20ms  outcome  demote-database: applied, done
  1m18s30ms  over     petstore-failover succeeded
