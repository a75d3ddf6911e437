about: Restarts while a region cannot be measured change nothing. The next known health makes the flip, once.
config: ../released/configurations/shipped/config/pointsman.yaml
script:
  - {at: 61s, voters: {sessions/eu-west: "???"}}
  - {at: 2m, restart: true}
  - {at: 3m, voters: {sessions/eu-west: "nnn"}}
  - {at: 4m, voters: {sessions/eu-west: "???"}}
  - {at: 6m, restart: true}
  - {at: 8m, voters: {sessions/eu-west: "nnn"}}
until: 10m
expect: |
  0s         answers  table 1: storefront = eu-west for 10s (policy failover); petstore = eu-west for 10s (not dialled yet: the policy's first choice)
  1m1s       world    sessions/eu-west is ???
  2m         world    the process is killed and started again
  2m         answers  table 1001: storefront = eu-west for 10s (policy failover); petstore = eu-west for 10s (not dialled yet: the policy's first choice)
  3m         world    sessions/eu-west is nnn
  3m15s      flip     eu-west healthy -> no_quorum (generation 1): eu-west/quorum/sessions: 3 of 3 voters answer and know of no leader
  3m15s      trigger  petstore-failover holding: eu-west changed health; the workflow starts in 10s
  3m15s      answers  table 1002: storefront = us-east for 10s (policy failover); petstore = eu-west for 5s (not dialled yet: the policy's first choice)
  3m25s10ms  call     prescale (capacity), attempt 1
  3m25s10ms  call     promote-database (database), attempt 1
  3m26s10ms  outcome  prescale: applied, done
  3m26s10ms  outcome  promote-database: applied, done
  3m26s20ms  call     demote-database (database), attempt 1
  3m26s20ms  answers  table 1003: petstore = us-east for 5s (dialled by petstore-failover-30-g7zp/dial: a workflow's stage)
  3m26s25ms  answers  table 1004: petstore = us-east for 10s (dialled by petstore-failover-30-g7zp/dial: a workflow's stage)
  3m27s20ms  outcome  demote-database: applied, done
  3m27s30ms  over     petstore-failover succeeded
  4m         world    sessions/eu-west is ???
  6m         world    the process is killed and started again
  6m         trigger  petstore-failover holding: eu-west changed health; the workflow starts in 10s
  6m         answers  table 2001: storefront = us-east for 10s (policy failover); petstore = us-east for 5s (dialled by petstore-failover-30-g7zp/dial: a workflow's stage)
  8m         world    sessions/eu-west is nnn
  8m10s      trigger  petstore-failover ran: the workflow has already run for this health change of eu-west
  8m10s      answers  table 2002: petstore = us-east for 10s (dialled by petstore-failover-30-g7zp/dial: a workflow's stage)
