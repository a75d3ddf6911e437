about: The disk is full. Answers follow health all the same; the workflow waits, says so, and runs when there is room.
config: ../released/configurations/shipped/config/pointsman.yaml
script:
  - {at: 30s, store_fails: "no space left on device"}
  - {at: 61s, voters: {sessions/eu-west: "n--"}}
  - {at: 3m, store_fails: ""}
until: 5m
expect: |
  0s         answers  table 1: storefront = eu-west for 10s (policy failover); petstore = eu-west for 10s (not dialled yet: the policy's first choice)
  30s        world    the store fails
  1m1s       world    sessions/eu-west is n--
  1m5s5ms    store    fails: no space left on device
  1m15s      answers  table 3: storefront = eu-west for 5s (policy failover); petstore = eu-west for 5s (not dialled yet: the policy's first choice)
  1m20s      flip     eu-west healthy -> no_quorum (generation 1): eu-west/quorum/sessions: 1 of 3 voters answer and know of no leader (2 silent)
  1m20s      trigger  petstore-failover holding: eu-west changed health; the workflow starts in 10s
  1m20s      answers  table 4: storefront = us-east for 10s (policy failover); petstore = eu-west for 5s (not dialled yet: the policy's first choice)
  1m30s      trigger  petstore-failover blocked: the store is failing: no space left on device
  1m38s      stalled  fra1 sees eu-west lost, and petstore-failover has not failed over: the store is failing: no space left on device; an override is refused too, until that is repaired. To override: pointsman workflow run petstore-failover --from eu-west --to us-east --reason 'eu-west is lost'
  3m         world    the store accepts writes again
  3m580ms    store    accepts writes again
  3m590ms    call     prescale (capacity), attempt 1
  3m590ms    call     promote-database (database), attempt 1
  3m1s590ms  outcome  prescale: applied, done
  3m1s590ms  outcome  promote-database: applied, done
  3m1s600ms  call     demote-database (database), attempt 1
  3m1s600ms  answers  table 5: petstore = us-east for 5s (dialled by petstore-failover-21-xth3/dial: a workflow's stage)
  3m1s605ms  answers  table 6: petstore = us-east for 10s (dialled by petstore-failover-21-xth3/dial: a workflow's stage)
  3m2s600ms  outcome  demote-database: applied, done
  3m2s610ms  over     petstore-failover succeeded
