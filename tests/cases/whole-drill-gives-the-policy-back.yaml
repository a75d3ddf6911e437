about: After a whole drill the policies of services that follow health decide again. A drill whose region is drained has failed.
config: drill/pointsman.yaml
script:
  - {at: 30s, order: "dial cart eu-west=100 15s"}
  - {at: 40s, order: "drill move eu-west whole 5m"}
  - {at: 1m, order: "drill move eu-west whole 5m"}
  - {at: 7m, order: "drill move eu-west 1 5m", agents: {watch: [hangs]}}
  - {at: 8m, order: "drain us-east 1h"}
until: 9m
expect: |
  0s         answers  table 1: cart = eu-west for 10s (policy failover); checkout = eu-west for 10s (policy failover); ledger = eu-west for 10s (not dialled yet: the policy's first choice)
  30s        order    dial cart eu-west=100 15s
  30s        answers  table 2: cart = eu-west for 10s (dialled by alice until 1970-01-01T00:00:45Z: scenario)
  30s5ms     reply    cart is dialled: eu-west 100; its policy decides again at 1970-01-01T00:00:45Z
  40s        order    drill move eu-west whole 5m
  40s        refused  `cart` is dialled by alice: release it first
  45s        released cart: expired: scenario
  45s        answers  table 3: cart = eu-west for 10s (policy failover)
  1m         order    drill move eu-west whole 5m
  1m5ms      answers  table 4: cart = eu-west for 1s (policy failover); checkout = eu-west for 1s (policy failover)
  1m5ms      reply    move-9-xth3
  1m10ms     call     prepare (exec), attempt 1
  1m1s10ms   outcome  prepare: applied, done
  1m1s20ms   answers  table 5: cart = us-east for 1s (dialled by move-9-xth3/dial: a workflow's stage); checkout = us-east for 1s (dialled by move-9-xth3/dial: a workflow's stage)
  1m1s25ms   answers  table 6: cart = us-east for 10s (dialled by move-9-xth3/dial: a workflow's stage); checkout = us-east for 10s (dialled by move-9-xth3/dial: a workflow's stage)
  1m1s30ms   over     move succeeded
  6m         clock    pointsman workflow run move --from us-east --to eu-west --reason 'the time of the drill is over'
  6m5ms      answers  table 7: cart = us-east for 1s (dialled by move-9-xth3/dial: a workflow's stage); checkout = us-east for 1s (dialled by move-9-xth3/dial: a workflow's stage)
  6m5ms      reply    move-18-a325
  6m10ms     call     prepare (exec), attempt 1
  6m1s10ms   outcome  prepare: applied, done
  6m1s20ms   answers  table 8: cart = eu-west for 1s (dialled by move-18-a325/dial: a workflow's stage); checkout = eu-west for 1s (dialled by move-18-a325/dial: a workflow's stage)
  6m1s25ms   answers  table 9: cart = eu-west for 10s (dialled by move-18-a325/dial: a workflow's stage); checkout = eu-west for 10s (dialled by move-18-a325/dial: a workflow's stage)
  6m1s30ms   over     move succeeded
  6m1s30ms   answers  table 10: cart = eu-west for 10s (policy failover); checkout = eu-west for 10s (policy failover)
  7m         order    drill move eu-west 1 5m
  7m5ms      reply    move-drill-30-vfbe
  7m10ms     answers  table 11: cart = eu-west 99 + us-east 1 for 10s (dialled by move-drill-30-vfbe/send until 1970-01-01T00:12:00Z: a workflow's stage); checkout = eu-west 99 + us-east 1 for 10s (dialled by move-drill-30-vfbe/send until 1970-01-01T00:12:00Z: a workflow's stage)
  7m20ms     call     watch (wait), attempt 1
  8m         order    drain us-east 1h
  8m         answers  table 12: cart = eu-west for 10s (dialled by move-drill-30-vfbe/send until 1970-01-01T00:12:00Z: a workflow's stage); checkout = eu-west for 10s (dialled by move-drill-30-vfbe/send until 1970-01-01T00:12:00Z: a workflow's stage)
  8m         duty     us-east active -> drained
  8m5ms      reply    us-east: drain by alice until 1970-01-01T01:08:00Z: scenario
