about: The region that a drill tries fails; clients leave it at once, and the drill has not passed.
config: drill/pointsman.yaml
script:
  - {at: 2m, order: "drill move eu-west 10 5m", agents: {watch: [hangs]}}
  - {at: 3m, checks: {us-east/reach/tcp: "fail: connection refused"}}
until: 10m
expect: |
  0s         answers  table 1: cart = eu-west for 10s (policy failover); checkout = eu-west for 10s (policy failover); ledger = eu-west for 10s (not dialled yet: the policy's first choice)
  2m         order    drill move eu-west 10 5m
  2m5ms      reply    move-drill-5-xth3
  2m10ms     answers  table 2: cart = eu-west 90 + us-east 10 for 10s (dialled by move-drill-5-xth3/send until 1970-01-01T00:07:00Z: a workflow's stage); checkout = eu-west 90 + us-east 10 for 10s (dialled by move-drill-5-xth3/send until 1970-01-01T00:07:00Z: a workflow's stage)
  2m20ms     call     watch (wait), attempt 1
  3m         world    us-east/reach/tcp finds fail: connection refused
  3m         answers  table 3: cart = eu-west 90 + us-east 10 for 5s (dialled by move-drill-5-xth3/send until 1970-01-01T00:07:00Z: a workflow's stage); checkout = eu-west 90 + us-east 10 for 5s (dialled by move-drill-5-xth3/send until 1970-01-01T00:07:00Z: a workflow's stage)
  3m5s       flip     us-east healthy -> unreachable (generation 1): us-east/reach/tcp: connection refused
  3m5s       answers  table 4: cart = eu-west for 10s (dialled by move-drill-5-xth3/send until 1970-01-01T00:07:00Z: a workflow's stage); checkout = eu-west for 10s (dialled by move-drill-5-xth3/send until 1970-01-01T00:07:00Z: a workflow's stage)
  7m1s       released cart: expired: a workflow's stage
  7m1s       released checkout: expired: a workflow's stage
  7m1s       answers  table 5: cart = eu-west for 10s (policy failover); checkout = eu-west for 10s (policy failover)
  8m5s30ms   over     move-drill cancelled
