about: With automation off no workflow starts; answers follow health; switched on again, what is due starts.
config: ../released/configurations/shipped/config/pointsman.yaml
script:
  - {at: 10s, order: "automation off 1h"}
  - {at: 61s, voters: {sessions/eu-west: "n--"}}
  - {at: 3m, order: "automation on"}
until: 5m
expect: |
  0s         answers  table 1: storefront = eu-west for 10s (policy failover); petstore = eu-west for 10s (not dialled yet: the policy's first choice)
  10s        order    automation off 1h
  10s        automation off: scenario
  10s5ms     reply    automation is off until 1970-01-01T01:00:10Z: no workflow starts or continues; answers still follow health
  1m1s       world    sessions/eu-west is n--
  1m15s      answers  table 3: storefront = eu-west for 5s (policy failover); petstore = eu-west for 5s (not dialled yet: the policy's first choice)
  1m20s      flip     eu-west healthy -> no_quorum (generation 1): eu-west/quorum/sessions: 1 of 3 voters answer and know of no leader (2 silent)
  1m20s      trigger  petstore-failover holding: eu-west changed health; the workflow starts in 10s
  1m20s      answers  table 4: storefront = us-east for 10s (policy failover); petstore = eu-west for 5s (not dialled yet: the policy's first choice)
  1m30s      trigger  petstore-failover blocked: automation is off (alice: scenario, until 1970-01-01T01:00:10Z)
  1m38s      stalled  fra1 sees eu-west lost, and petstore-failover has not failed over: automation is off (alice: scenario, until 1970-01-01T01:00:10Z). To override: pointsman automation on --reason 'eu-west is lost'
  3m         order    automation on
  3m         automation on: scenario
  3m5ms      reply    automation is on; these workflows may start now: petstore-failover
  3m10ms     call     prescale (capacity), attempt 1
  3m10ms     call     promote-database (database), attempt 1
  3m1s10ms   outcome  prescale: applied, done
  3m1s10ms   outcome  promote-database: applied, done
  3m1s20ms   call     demote-database (database), attempt 1
  3m1s20ms   answers  table 5: petstore = us-east for 5s (dialled by petstore-failover-21-xth3/dial: a workflow's stage)
  3m1s25ms   answers  table 6: petstore = us-east for 10s (dialled by petstore-failover-21-xth3/dial: a workflow's stage)
  3m2s20ms   outcome  demote-database: applied, done
  3m2s30ms   over     petstore-failover succeeded
