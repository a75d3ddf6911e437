about: An order that is taken while the store fails says that a restart forgets it, and after a restart it is forgotten. The workflow waits for the store and runs once.
config: ../released/configurations/shipped/config/pointsman.yaml
script:
  - {at: 61s, voters: {sessions/eu-west: "n--"}}
  - {at: 90s, store_fails: "disk full"}
  - {at: 91s, order: "drain us-east 10m --even-if-empty"}
  - {at: 2m, restart: true}
  - {at: 3m, store_fails: ""}
until: 6m
expect: |
  0s         answers  table 1: storefront = eu-west for 10s (policy failover); petstore = eu-west for 10s (not dialled yet: the policy's first choice)
  1m1s       world    sessions/eu-west is n--
  1m15s      answers  table 3: storefront = eu-west for 5s (policy failover); petstore = eu-west for 5s (not dialled yet: the policy's first choice)
  1m20s      flip     eu-west healthy -> no_quorum (generation 1): eu-west/quorum/sessions: 1 of 3 voters answer and know of no leader (2 silent)
  1m20s      trigger  petstore-failover holding: eu-west changed health; the workflow starts in 10s
  1m20s      answers  table 4: storefront = us-east for 10s (policy failover); petstore = eu-west for 5s (not dialled yet: the policy's first choice)
  1m30s      world    the store fails
  1m30s5ms   trigger  petstore-failover blocked: the store is failing: disk full
  1m30s5ms   store    fails: disk full
  1m31s      order    drain us-east 10m --even-if-empty
  1m31s      trigger  petstore-failover blocked: us-east is not fit to take over: drained
  1m31s      answers  table 5: storefront = eu-west for 15s (no region is fit: all_down is serve_all)
  1m31s      duty     us-east active -> drained
  1m31s      reply    us-east: drain by alice until 1970-01-01T00:11:31Z: scenario (--even-if-empty: without us-east there would be no fit region for storefront); not stored: a restart forgets it (disk full)
  1m38s      stalled  fra1 sees eu-west lost, and petstore-failover has not failed over: us-east is not fit to take over: drained; an override is refused too, until that is repaired. To override: pointsman workflow run petstore-failover --from eu-west --to us-east --even-if-unfit --reason 'eu-west is lost'
  2m         world    the process is killed and started again
  2m         trigger  petstore-failover holding: eu-west changed health; the workflow starts in 10s
  2m         answers  table 1001: storefront = us-east for 10s (policy failover); petstore = eu-west for 5s (not dialled yet: the policy's first choice)
  2m5ms      store    fails: disk full
  2m10s      trigger  petstore-failover blocked: the store is failing: disk full
  2m18s      stalled  fra1 sees eu-west lost, and petstore-failover has not failed over: the store is failing: disk full; an override is refused too, until that is repaired. To override: pointsman workflow run petstore-failover --from eu-west --to us-east --reason 'eu-west is lost'
  3m         world    the store accepts writes again
  3m305ms    store    accepts writes again
  3m315ms    call     prescale (capacity), attempt 1
  3m315ms    call     promote-database (database), attempt 1
  3m1s315ms  outcome  prescale: applied, done
  3m1s315ms  outcome  promote-database: applied, done
  3m1s325ms  call     demote-database (database), attempt 1
  3m1s325ms  answers  table 1002: petstore = us-east for 5s (dialled by petstore-failover-34-g7zp/dial: a workflow's stage)
  3m1s330ms  answers  table 1003: petstore = us-east for 10s (dialled by petstore-failover-34-g7zp/dial: a workflow's stage)
  3m2s325ms  outcome  demote-database: applied, done
  3m2s335ms  over     petstore-failover succeeded
