about: An operator holds the second region of the policy out, and the first one fails. The workflow moves to the third.
config: three/pointsman.yaml
script:
  - {at: 30s, order: "hold us-east 1h"}
  - {at: 61s, checks: {eu-west/reach/tcp: "error: connection refused"}}
until: 3m
expect: |
  0s         answers  table 1: wallet = eu-west + us-east + ap-south for 10s (policy all); ledger-api = eu-west for 10s (not dialled yet: the policy's first choice)
  30s        order    hold us-east 1h
  30s5ms     reply    us-east: hold by alice until 1970-01-01T01:00:30Z: scenario
  1m1s       world    eu-west/reach/tcp finds error: connection refused
  1m5s       answers  table 2: wallet = eu-west + us-east + ap-south for 5s (policy all); ledger-api = eu-west for 5s (not dialled yet: the policy's first choice)
  1m10s      flip     eu-west healthy -> unreachable (generation 1): eu-west/reach/tcp: connection refused
  1m10s      trigger  move holding: eu-west changed health; the workflow starts in 10s
  1m10s      answers  table 3: wallet = us-east + ap-south for 10s (policy all); ledger-api = eu-west for 5s (not dialled yet: the policy's first choice)
  1m15s      answers  table 4: ledger-api = eu-west for 4s (not dialled yet: the policy's first choice)
  1m16s      answers  table 5: ledger-api = eu-west for 3s (not dialled yet: the policy's first choice)
  1m17s      answers  table 6: ledger-api = eu-west for 2s (not dialled yet: the policy's first choice)
  1m18s      answers  table 7: ledger-api = eu-west for 1s (not dialled yet: the policy's first choice)
  1m20s10ms  answers  table 8: ledger-api = ap-south for 1s (dialled by move-15-xth3/dial: a workflow's stage)
  1m20s15ms  answers  table 9: ledger-api = ap-south for 10s (dialled by move-15-xth3/dial: a workflow's stage)
  1m20s20ms  over     move succeeded
