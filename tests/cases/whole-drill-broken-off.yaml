about: The region that a whole drill tries fails; everything moves back at once, not at the end of the drill.
config: pair/pointsman.yaml
script:
  - {at: 1m, order: "drill move eu-west whole 30m"}
  - {at: 1m10s, voters: {ledger-db: "sw"}}
  - {at: 5m, checks: {us-east/reach/tcp: "fail: connection refused"}}
until: 35m
expect: |
  0s         answers  table 1: ledger-api = eu-west for 10s (not dialled yet: the policy's first choice)
  1m         order    drill move eu-west whole 30m
  1m5ms      answers  table 2: ledger-api = eu-west for 5s (not dialled yet: the policy's first choice)
  1m5ms      reply    move-8-xth3
  1m10ms     call     promote (database), attempt 1
  1m1s10ms   outcome  promote: applied, done
  1m1s20ms   answers  table 3: ledger-api = us-east for 5s (dialled by move-8-xth3/dial: a workflow's stage)
  1m1s25ms   answers  table 4: ledger-api = us-east for 10s (dialled by move-8-xth3/dial: a workflow's stage)
  1m1s30ms   over     move succeeded
  1m10s      world    ledger-db is sw
  5m         world    us-east/reach/tcp finds fail: connection refused
  5m         answers  table 5: ledger-api = us-east for 5s (dialled by move-8-xth3/dial: a workflow's stage)
  5m5s       flip     us-east healthy -> unreachable (generation 1): us-east/reach/tcp: connection refused
  5m5s       answers  table 6: ledger-api = us-east for 15s (dialled by move-8-xth3/dial: a workflow's stage)
  5m7s       clock    pointsman workflow run move --from us-east --to eu-west --reason 'us-east has failed during the drill'
  5m7s5ms    answers  table 7: ledger-api = us-east for 5s (dialled by move-8-xth3/dial: a workflow's stage)
  5m7s5ms    reply    move-18-a325
  5m7s10ms   call     promote (database), attempt 1
  5m8s10ms   outcome  promote: applied, done
  5m8s20ms   answers  table 8: ledger-api = eu-west for 5s (dialled by move-18-a325/dial: a workflow's stage)
  5m8s25ms   answers  table 9: ledger-api = eu-west for 10s (dialled by move-18-a325/dial: a workflow's stage)
  5m8s30ms   over     move succeeded
