about: The old writer could not be fenced, and its region owes that. No flag leads clients back there; once the debt is paid, somebody says so.
config: ../../config/pointsman.yaml
script:
  - {at: 30s, agents: {demote-database: [unreachable]}, order: "run petstore-failover eu-west us-east"}
  - {at: 31s, voters: {petstore-db: "-w"}}
  - {at: 50s, order: "dial petstore eu-west=100 --even-if-unfit --even-if-standby"}
  - {at: 51s, order: "run petstore-failover us-east eu-west --even-if-unfit"}
until: 52s
expect: |
  0s         answers  table 1: storefront = eu-west for 10s (policy failover); petstore = eu-west for 10s (not dialled yet: the policy's first choice)
  30s        order    run petstore-failover eu-west us-east
  30s5ms     answers  table 2: petstore = eu-west for 5s (not dialled yet: the policy's first choice)
  30s5ms     reply    petstore-failover-12-xth3
  30s10ms    call     prescale (capacity), attempt 1
  30s10ms    call     promote-database (database), attempt 1
  31s        world    petstore-db is -w
  31s10ms    outcome  prescale: applied, done
  31s10ms    outcome  promote-database: applied, done
  31s20ms    call     demote-database (database), attempt 1
  31s20ms    answers  table 3: petstore = us-east for 5s (dialled by petstore-failover-12-xth3/dial: a workflow's stage)
  31s25ms    answers  table 4: petstore = us-east for 10s (dialled by petstore-failover-12-xth3/dial: a workflow's stage)
  32s20ms    outcome  demote-database: unreachable, no answer
  32s39ms    call     demote-database (database), attempt 2
  33s39ms    outcome  demote-database: unreachable, no answer
  33s830ms   call     demote-database (database), attempt 3
  34s830ms   outcome  demote-database: unreachable, no answer
  35s609ms   call     demote-database (database), attempt 4
  36s609ms   outcome  demote-database: unreachable, no answer
  37s468ms   call     demote-database (database), attempt 5
  38s468ms   outcome  demote-database: unreachable, no answer
  39s79ms    call     demote-database (database), attempt 6
  40s79ms    outcome  demote-database: unreachable, no answer
  40s255ms   call     demote-database (database), attempt 7
  41s255ms   outcome  demote-database: unreachable, no answer
  41s260ms   answers  table 5: storefront = us-east for 10s (policy failover)
  41s260ms   duty     eu-west active -> quarantined
  41s265ms   over     petstore-failover succeeded_with_exceptions
  41s265ms   call     demote-database/owed-35 (database), attempt 1
  42s265ms   outcome  demote-database/owed-35: unreachable, no answer
  42s339ms   call     demote-database/owed-35 (database), attempt 2
  43s339ms   outcome  demote-database/owed-35: unreachable, no answer
  43s669ms   call     demote-database/owed-35 (database), attempt 3
  44s669ms   outcome  demote-database/owed-35: unreachable, no answer
  44s700ms   call     demote-database/owed-35 (database), attempt 4
  45s700ms   outcome  demote-database/owed-35: unreachable, no answer
  50s        order    dial petstore eu-west=100 --even-if-unfit --even-if-standby
  50s        refused  eu-west is quarantined until this obligation is met: `petstore-db` in eu-west must become a reader (not reached in 10.2 s: no answer)
                      once you have done that, confirm it with:
                        pointsman workflow resolve 35 --as applied --reason scenario
  51s        order    run petstore-failover us-east eu-west --even-if-unfit
  51s        refused  eu-west is quarantined until this obligation is met: `petstore-db` in eu-west must become a reader (not reached in 10.2 s: no answer)
                      once you have done that, confirm it with:
                        pointsman workflow resolve 35 --as applied --reason scenario
