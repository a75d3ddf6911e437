about: A question that nobody answers within the stage's time fails the stage, and is asked again by an operator's order.
config: approval/pointsman.yaml
script:
  - {at: 1m, checks: {eu-west/reach/tcp: "fail: connection refused"}, voters: {ledger-db: "-s"}}
  - {at: 2m, order: "approve move"}
  - {at: 12m, order: "retry move ask"}
  - {at: 13m, order: "decline move ask"}
until: 14m
expect: |
  0s         answers  table 1: ledger-api = eu-west for 10s (not dialled yet: the policy's first choice)
  1m         world    eu-west/reach/tcp finds fail: connection refused
  1m         world    ledger-db is -s
  1m         answers  table 2: ledger-api = eu-west for 5s (not dialled yet: the policy's first choice)
  1m5s       flip     eu-west healthy -> unreachable (generation 1): eu-west/reach/tcp: connection refused
  1m5s       flip     us-east healthy -> degraded (generation 1): us-east/quorum/ledger-db: 192.0.2.2:5432 is a standby and can be promoted; the writer 192.0.2.1:5432 does not answer: no answer
  1m5s       trigger  move holding: eu-west changed health; the workflow starts in 10s
  1m5s       answers  table 3: ledger-api = eu-west for 5s (not dialled yet: the policy's first choice)
  1m10s      answers  table 4: ledger-api = eu-west for 4s (not dialled yet: the policy's first choice)
  1m11s      answers  table 5: ledger-api = eu-west for 3s (not dialled yet: the policy's first choice)
  1m12s      answers  table 6: ledger-api = eu-west for 2s (not dialled yet: the policy's first choice)
  1m13s      answers  table 7: ledger-api = eu-west for 1s (not dialled yet: the policy's first choice)
  1m15s10ms  call     ask (approval), attempt 1
  1m16s10ms  outcome  ask: asks: Give up eu-west? 2 persons must approve
  1m16s15ms  answers  table 8: ledger-api = eu-west for 5s (not dialled yet: the policy's first choice)
  1m16s15ms  tell     on-call: move-14-xth3 (from eu-west to us-east) waits for an operator: ask is asking: Give up eu-west? 2 persons must approve
  2m         order    approve move
  2m5ms      reply    move-14-xth3
  2m5ms      tell     on-call: move-14-xth3 (from eu-west to us-east) waits for an operator: ask is asking: Give up eu-west? Approved by alice; 1 more must approve
  11m15s15ms tell     on-call: move-14-xth3 (from eu-west to us-east) waits for an operator: ask is failed: timed out after 10m: nobody has decided
  12m        order    retry move ask
  12m5ms     answers  table 9: ledger-api = eu-west for 1s (not dialled yet: the policy's first choice)
  12m5ms     reply    move-14-xth3
  12m10ms    call     ask (approval), attempt 2
  12m1s10ms  outcome  ask: asks: Give up eu-west? 2 persons must approve
  12m1s15ms  answers  table 10: ledger-api = eu-west for 5s (not dialled yet: the policy's first choice)
  12m1s15ms  tell     on-call: move-14-xth3 (from eu-west to us-east) waits for an operator: ask is asking: Give up eu-west? 2 persons must approve
  13m        order    decline move ask
  13m5ms     reply    move-14-xth3
  13m5ms     tell     on-call: move-14-xth3 (from eu-west to us-east) waits for an operator: ask is declined: declined by alice: scenario
