about: The region that is moved to fails while the workflow runs, and a person moves back. The first one fails again later. One execution for each turn, and never to a region that is known to be unfit.
config: ../released/configurations/shipped/config/pointsman.yaml
script:
  - {at: 61s, voters: {sessions/eu-west: "n--"}, agents: {promote-database: [retry, retry, retry, applied]}}
  - {at: 91s, voters: {sessions/us-east: "nnn"}}
  - {at: 100s, voters: {petstore-db: "sw"}}
  - {at: 5m, voters: {sessions/eu-west: "Lff"}}
  - {at: 6m, order: "run petstore-failover us-east eu-west"}
  - {at: 362s, voters: {petstore-db: "ws"}}
  - {at: 365s, order: "release us-east"}
  - {at: 7m, voters: {sessions/eu-west: "n--"}}
  - {at: 9m, voters: {sessions/us-east: "Lff"}}
until: 12m
expect: |
  0s         answers  table 1: storefront = eu-west for 10s (policy failover); petstore = eu-west for 10s (not dialled yet: the policy's first choice)
  1m1s       world    sessions/eu-west is n--
  1m15s      answers  table 3: storefront = eu-west for 5s (policy failover); petstore = eu-west for 5s (not dialled yet: the policy's first choice)
  1m20s      flip     eu-west healthy -> no_quorum (generation 1): eu-west/quorum/sessions: 1 of 3 voters answer and know of no leader (2 silent)
  1m20s      trigger  petstore-failover holding: eu-west changed health; the workflow starts in 10s
  1m20s      answers  table 4: storefront = us-east for 10s (policy failover); petstore = eu-west for 5s (not dialled yet: the policy's first choice)
  1m30s10ms  call     prescale (capacity), attempt 1
  1m30s10ms  call     promote-database (database), attempt 1
  1m31s      world    sessions/us-east is nnn
  1m31s10ms  outcome  prescale: applied, done
  1m31s10ms  outcome  promote-database: not applied, not yet
  1m31s29ms  call     promote-database (database), attempt 2
  1m32s29ms  outcome  promote-database: not applied, not yet
  1m33s601ms call     promote-database (database), attempt 3
  1m34s601ms outcome  promote-database: not applied, not yet
  1m37s688ms call     promote-database (database), attempt 4
  1m38s688ms outcome  promote-database: applied, done
  1m38s698ms call     demote-database (database), attempt 1
  1m38s698ms answers  table 5: petstore = us-east for 5s (dialled by petstore-failover-19-xth3/dial: a workflow's stage)
  1m38s703ms answers  table 6: petstore = us-east for 10s (dialled by petstore-failover-19-xth3/dial: a workflow's stage)
  1m39s698ms outcome  demote-database: applied, done
  1m39s708ms over     petstore-failover succeeded
  1m40s      world    petstore-db is sw
  1m45s      answers  table 8: storefront = us-east for 5s (policy failover); petstore = us-east for 5s (dialled by petstore-failover-19-xth3/dial: a workflow's stage)
  1m50s      flip     us-east healthy -> no_quorum (generation 1): us-east/quorum/sessions: 3 of 3 voters answer and know of no leader
  1m50s      answers  table 9: storefront = eu-west + us-east for 15s (no region is fit: all_down is serve_all); petstore = us-east for 15s (dialled by petstore-failover-19-xth3/dial: a workflow's stage)
  5m         world    sessions/eu-west is Lff
  5m         answers  table 10: storefront = eu-west + us-east for 10s (no region is fit: all_down is serve_all)
  5m5s       answers  table 11: storefront = eu-west + us-east for 5s (no region is fit: all_down is serve_all)
  5m10s      flip     eu-west no_quorum -> healthy (generation 2): every layer passes
  5m10s      trigger  petstore-failover idle
  5m10s      answers  table 12: storefront = eu-west for 10s (no region is in service, so one that waits for failback is used; policy failover)
  5m10s      duty     eu-west active -> held
  6m         order    run petstore-failover us-east eu-west
  6m5ms      answers  table 13: petstore = us-east for 5s (dialled by petstore-failover-19-xth3/dial: a workflow's stage)
  6m5ms      reply    petstore-failover-49-5vfb
  6m10ms     call     prescale (capacity), attempt 1
  6m10ms     call     promote-database (database), attempt 1
  6m1s10ms   outcome  prescale: applied, done
  6m1s10ms   outcome  promote-database: applied, done
  6m1s20ms   call     demote-database (database), attempt 1
  6m1s20ms   answers  table 14: petstore = eu-west for 5s (dialled by petstore-failover-49-5vfb/dial: a workflow's stage)
  6m1s25ms   answers  table 15: petstore = eu-west for 10s (dialled by petstore-failover-49-5vfb/dial: a workflow's stage)
  6m2s       world    petstore-db is ws
  6m2s20ms   outcome  demote-database: applied, done
  6m2s30ms   over     petstore-failover succeeded
  6m5s       order    release us-east
  6m5s5ms    reply    us-east is released; workflows may move back to it automatically
  6m10s      answers  table 15: storefront = eu-west for 10s (policy failover)
  6m10s      duty     eu-west held -> active
  7m         world    sessions/eu-west is n--
  7m10s      answers  table 17: storefront = eu-west for 5s (policy failover); petstore = eu-west for 5s (dialled by petstore-failover-49-5vfb/dial: a workflow's stage)
  7m15s      flip     eu-west healthy -> no_quorum (generation 3): eu-west/quorum/sessions: 1 of 3 voters answer and know of no leader (2 silent)
  7m15s      trigger  petstore-failover holding: eu-west changed health; the workflow starts in 10s
  7m15s      answers  table 18: storefront = eu-west + us-east for 15s (no region is fit: all_down is serve_all); petstore = eu-west for 5s (dialled by petstore-failover-49-5vfb/dial: a workflow's stage)
  7m25s      trigger  petstore-failover blocked: us-east is not fit to take over: no_quorum
  7m33s      stalled  fra1 sees eu-west lost, and petstore-failover has not failed over: us-east is not fit to take over: no_quorum. To override: pointsman workflow run petstore-failover --from eu-west --to us-east --even-if-unfit --reason 'eu-west is lost'
  9m         world    sessions/us-east is Lff
  9m         answers  table 19: storefront = eu-west + us-east for 10s (no region is fit: all_down is serve_all)
  9m5s       answers  table 20: storefront = eu-west + us-east for 5s (no region is fit: all_down is serve_all)
  9m10s      flip     us-east no_quorum -> healthy (generation 2): every layer passes
  9m10s      trigger  petstore-failover holding: eu-west changed health; the workflow starts in 10s
  9m10s      answers  table 21: storefront = us-east for 10s (policy failover)
  9m20s10ms  call     prescale (capacity), attempt 1
  9m20s10ms  call     promote-database (database), attempt 1
  9m21s10ms  outcome  prescale: applied, done
  9m21s10ms  outcome  promote-database: applied, done
  9m21s20ms  call     demote-database (database), attempt 1
  9m21s20ms  answers  table 22: petstore = us-east for 5s (dialled by petstore-failover-77-ea5d/dial: a workflow's stage)
  9m21s25ms  answers  table 23: petstore = us-east for 10s (dialled by petstore-failover-77-ea5d/dial: a workflow's stage)
  9m22s20ms  outcome  demote-database: applied, done
  9m22s30ms  over     petstore-failover succeeded
