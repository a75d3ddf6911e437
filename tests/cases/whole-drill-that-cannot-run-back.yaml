about: The region that a whole drill has left is lost. The channels hear once that the way back is refused; it is taken when the region is back.
config: drill/told.yaml
script:
  - {at: 1m, order: "drill ledger eu-west whole 5m"}
  - {at: 3m, checks: {eu-west/reach/tcp: "fail: connection refused"}}
  - {at: 7m10s, checks: {eu-west/reach/tcp: pass}}
until: 10m
expect: |
  0s         answers  table 1: cart = eu-west for 10s (policy failover); checkout = eu-west for 10s (policy failover); ledger = eu-west for 10s (not dialled yet: the policy's first choice)
  1m         order    drill ledger eu-west whole 5m
  1m5ms      answers  table 2: ledger = eu-west for 1s (not dialled yet: the policy's first choice)
  1m5ms      reply    ledger-5-xth3
  1m10ms     answers  table 3: ledger = us-east for 1s (dialled by ledger-5-xth3/dial: a workflow's stage)
  1m15ms     answers  table 4: ledger = us-east for 10s (dialled by ledger-5-xth3/dial: a workflow's stage)
  1m20ms     over     ledger succeeded
  3m         world    eu-west/reach/tcp finds fail: connection refused
  3m         answers  table 5: cart = eu-west for 5s (policy failover); checkout = eu-west for 5s (policy failover)
  3m5s       flip     eu-west healthy -> unreachable (generation 1): eu-west/reach/tcp: connection refused
  3m5s       answers  table 6: cart = us-east for 10s (policy failover); checkout = us-east for 10s (policy failover)
  6m         clock    pointsman workflow run ledger --from us-east --to eu-west --reason 'the time of the drill is over'
  6m         refused  eu-west is not fit to take over: unreachable (eu-west/reach/tcp: connection refused)
  6m         tell     on-call: ledger cannot move back after its drill, and will be retried: eu-west is not fit to take over: unreachable (eu-west/reach/tcp: connection refused)
  7m         clock    pointsman workflow run ledger --from us-east --to eu-west --reason 'the time of the drill is over'
  7m         refused  eu-west is not fit to take over: unreachable (eu-west/reach/tcp: connection refused)
  7m10s      world    eu-west/reach/tcp finds pass
  7m20s      flip     eu-west unreachable -> healthy (generation 2): every layer passes
  7m20s      duty     eu-west active -> held
  8m         clock    pointsman workflow run ledger --from us-east --to eu-west --reason 'the time of the drill is over'
  8m5ms      answers  table 7: ledger = us-east for 1s (dialled by ledger-5-xth3/dial: a workflow's stage)
  8m5ms      reply    ledger-17-a325
  8m10ms     answers  table 8: ledger = eu-west for 1s (dialled by ledger-17-a325/dial: a workflow's stage)
  8m15ms     answers  table 9: ledger = eu-west for 10s (dialled by ledger-17-a325/dial: a workflow's stage)
  8m20ms     over     ledger succeeded
  8m11s      answers  table 10: cart = us-east for 9s (policy failover); checkout = us-east for 9s (policy failover)
  8m12s      answers  table 11: cart = us-east for 8s (policy failover); checkout = us-east for 8s (policy failover)
  8m13s      answers  table 12: cart = us-east for 7s (policy failover); checkout = us-east for 7s (policy failover)
  8m14s      answers  table 13: cart = us-east for 6s (policy failover); checkout = us-east for 6s (policy failover)
  8m15s      answers  table 14: cart = us-east for 5s (policy failover); checkout = us-east for 5s (policy failover)
  8m20s      answers  table 15: cart = eu-west for 10s (policy failover); checkout = eu-west for 10s (policy failover)
  8m20s      duty     eu-west held -> active
