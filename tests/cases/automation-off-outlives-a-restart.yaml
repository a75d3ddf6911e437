about: Automation that is off stays off over a restart, and what waits for it starts when it expires.
config: ../released/configurations/shipped/config/pointsman.yaml
script:
  - {at: 61s, voters: {sessions/eu-west: "n--"}}
  - {at: 90s, order: "automation off 2m"}
  - {at: 100s, restart: true}
until: 6m
expect: |
  0s         answers  table 1: storefront = eu-west for 10s (policy failover); petstore = eu-west for 10s (not dialled yet: the policy's first choice)
  1m1s       world    sessions/eu-west is n--
  1m15s      answers  table 3: storefront = eu-west for 5s (policy failover); petstore = eu-west for 5s (not dialled yet: the policy's first choice)
  1m20s      flip     eu-west healthy -> no_quorum (generation 1): eu-west/quorum/sessions: 1 of 3 voters answer and know of no leader (2 silent)
  1m20s      trigger  petstore-failover holding: eu-west changed health; the workflow starts in 10s
  1m20s      answers  table 4: storefront = us-east for 10s (policy failover); petstore = eu-west for 5s (not dialled yet: the policy's first choice)
  1m30s      order    automation off 2m
  1m30s      automation off: scenario
  1m30s      trigger  petstore-failover blocked: automation is off (alice: scenario, until 1970-01-01T00:03:30Z)
  1m30s5ms   reply    automation is off until 1970-01-01T00:03:30Z: no workflow starts or continues; answers still follow health
  1m38s      stalled  fra1 sees eu-west lost, and petstore-failover has not failed over: automation is off (alice: scenario, until 1970-01-01T00:03:30Z). To override: pointsman automation on --reason 'eu-west is lost'
  1m40s      world    the process is killed and started again
  1m40s      trigger  petstore-failover holding: eu-west changed health; the workflow starts in 10s
  1m40s      answers  table 1001: storefront = us-east for 10s (policy failover); petstore = eu-west for 5s (not dialled yet: the policy's first choice)
  1m50s      trigger  petstore-failover blocked: automation is off (alice: scenario, until 1970-01-01T00:03:30Z)
  1m58s      stalled  fra1 sees eu-west lost, and petstore-failover has not failed over: automation is off (alice: scenario, until 1970-01-01T00:03:30Z). To override: pointsman automation on --reason 'eu-west is lost'
  3m30s      automation on: expired: scenario
  3m30s10ms  call     prescale (capacity), attempt 1
  3m30s10ms  call     promote-database (database), attempt 1
  3m31s10ms  outcome  prescale: applied, done
  3m31s10ms  outcome  promote-database: applied, done
  3m31s20ms  call     demote-database (database), attempt 1
  3m31s20ms  answers  table 1002: petstore = us-east for 5s (dialled by petstore-failover-35-g7zp/dial: a workflow's stage)
  3m31s25ms  answers  table 1003: petstore = us-east for 10s (dialled by petstore-failover-35-g7zp/dial: a workflow's stage)
  3m32s20ms  outcome  demote-database: applied, done
  3m32s30ms  over     petstore-failover succeeded
