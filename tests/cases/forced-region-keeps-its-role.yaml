about: An operator keeps traffic on a region whatever its health. While that holds, no workflow takes the role away from it.
config: ../released/configurations/shipped/config/pointsman.yaml
script:
  - {at: 61s, order: force eu-west 2m}
  - {at: 90s, voters: {sessions/eu-west: "n--"}}
until: 5m
expect: |
  0s         answers  table 1: storefront = eu-west for 10s (policy failover); petstore = eu-west for 10s (not dialled yet: the policy's first choice)
  1m1s       order    force eu-west 2m
  1m1s       duty     eu-west active -> forced
  1m1s5ms    reply    eu-west: force by alice until 1970-01-01T00:03:01Z: scenario
  1m30s      world    sessions/eu-west is n--
  1m40s      answers  table 3: storefront = eu-west for 5s (policy failover); petstore = eu-west for 5s (not dialled yet: the policy's first choice)
  1m45s      flip     eu-west healthy -> no_quorum (generation 1): eu-west/quorum/sessions: 1 of 3 voters answer and know of no leader (2 silent)
  1m45s      trigger  petstore-failover holding: eu-west changed health; the workflow starts in 10s
  1m45s      answers  table 4: storefront = eu-west for 15s (policy failover); petstore = eu-west for 5s (not dialled yet: the policy's first choice)
  1m55s      trigger  petstore-failover blocked: eu-west is kept in service (force by alice until 1970-01-01T00:03:01Z: scenario); `pointsman region release eu-west` allows the workflow to start
  2m3s       stalled  fra1 sees eu-west lost, and petstore-failover has not failed over: eu-west is kept in service (force by alice until 1970-01-01T00:03:01Z: scenario); `pointsman region release eu-west` allows the workflow to start. To override: pointsman workflow run petstore-failover --from eu-west --to us-east --reason 'eu-west is lost'
  3m1s       released eu-west: expired: scenario
  3m1s       answers  table 5: storefront = us-east for 10s (policy failover)
  3m1s       duty     eu-west forced -> active
  3m1s10ms   call     prescale (capacity), attempt 1
  3m1s10ms   call     promote-database (database), attempt 1
  3m2s10ms   outcome  prescale: applied, done
  3m2s10ms   outcome  promote-database: applied, done
  3m2s20ms   call     demote-database (database), attempt 1
  3m2s20ms   answers  table 6: petstore = us-east for 5s (dialled by petstore-failover-21-xth3/dial: a workflow's stage)
  3m2s25ms   answers  table 7: petstore = us-east for 10s (dialled by petstore-failover-21-xth3/dial: a workflow's stage)
  3m3s20ms   outcome  demote-database: applied, done
  3m3s30ms   over     petstore-failover succeeded
