about: kill -9 in the middle of the promotion; the next process looks before it does anything again, and nothing runs twice.
config: ../released/configurations/shipped/config/pointsman.yaml
script:
  - {at: 61s, voters: {sessions/eu-west: "n--"}}
  - {at: 1m30s500ms, restart: true}
until: 4m
expect: |
  0s         answers  table 1: storefront = eu-west for 10s (policy failover); petstore = eu-west for 10s (not dialled yet: the policy's first choice)
  1m1s       world    sessions/eu-west is n--
  1m15s      answers  table 3: storefront = eu-west for 5s (policy failover); petstore = eu-west for 5s (not dialled yet: the policy's first choice)
  1m20s      flip     eu-west healthy -> no_quorum (generation 1): eu-west/quorum/sessions: 1 of 3 voters answer and know of no leader (2 silent)
  1m20s      trigger  petstore-failover holding: eu-west changed health; the workflow starts in 10s
  1m20s      answers  table 4: storefront = us-east for 10s (policy failover); petstore = eu-west for 5s (not dialled yet: the policy's first choice)
  1m30s10ms  call     prescale (capacity), attempt 1
  1m30s10ms  call     promote-database (database), attempt 1
  1m30s500ms world    the process is killed and started again
  1m30s500ms trigger  petstore-failover holding: eu-west changed health; the workflow starts in 10s
  1m30s500ms answers  table 1001: storefront = us-east for 10s (policy failover); petstore = eu-west for 5s (not dialled yet: the policy's first choice)
  1m30s510ms call     prescale (capacity), attempt 2
  1m30s510ms look     promote-database (database), attempt 1
  1m31s510ms outcome  prescale: applied, done already
  1m31s510ms outcome  promote-database: applied, it was done
  1m31s520ms call     demote-database (database), attempt 1
  1m31s520ms answers  table 1002: petstore = us-east for 5s (dialled by petstore-failover-19-xth3/dial: a workflow's stage)
  1m32s520ms outcome  demote-database: applied, done
  1m32s530ms over     petstore-failover succeeded
  1m40s500ms trigger  petstore-failover ran: the workflow has already run for this health change of eu-west
  1m40s500ms answers  table 1003: petstore = us-east for 10s (dialled by petstore-failover-19-xth3/dial: a workflow's stage)
