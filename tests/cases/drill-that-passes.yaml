about: A drill sends one percent elsewhere, runs none of the workflow's programs, and ends by itself. What only workflows switch cannot be tried so.
config: drill/pointsman.yaml
script:
  - {at: 1m, order: "drill ledger eu-west 1 5m"}
  - {at: 2m, order: "drill move eu-west 1 5m"}
  - {at: 3m, order: "drill move eu-west 1 5m"}
until: 10m
expect: |
  0s         answers  table 1: cart = eu-west for 10s (policy failover); checkout = eu-west for 10s (policy failover); ledger = eu-west for 10s (not dialled yet: the policy's first choice)
  1m         order    drill ledger eu-west 1 5m
  1m         refused  `ledger` has `switched_by: workflow`, so us-east may need the workflow's other stages to serve it: run the drill with `--whole`
  2m         order    drill move eu-west 1 5m
  2m5ms      reply    move-drill-5-xth3
  2m10ms     answers  table 2: cart = eu-west 99 + us-east 1 for 10s (dialled by move-drill-5-xth3/send until 1970-01-01T00:07:00Z: a workflow's stage); checkout = eu-west 99 + us-east 1 for 10s (dialled by move-drill-5-xth3/send until 1970-01-01T00:07:00Z: a workflow's stage)
  2m20ms     call     watch (wait), attempt 1
  2m1s20ms   outcome  watch: applied, done
  2m1s30ms   over     move-drill succeeded
  2m1s30ms   answers  table 3: cart = eu-west for 10s (policy failover); checkout = eu-west for 10s (policy failover)
  3m         order    drill move eu-west 1 5m
  3m5ms      reply    move-drill-17-a325
  3m10ms     answers  table 4: cart = eu-west 99 + us-east 1 for 10s (dialled by move-drill-17-a325/send until 1970-01-01T00:08:00Z: a workflow's stage); checkout = eu-west 99 + us-east 1 for 10s (dialled by move-drill-17-a325/send until 1970-01-01T00:08:00Z: a workflow's stage)
  3m20ms     call     watch (wait), attempt 1
  3m1s20ms   outcome  watch: applied, done
  3m1s30ms   over     move-drill succeeded
  3m1s30ms   answers  table 5: cart = eu-west for 10s (policy failover); checkout = eu-west for 10s (policy failover)
