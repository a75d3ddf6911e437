about: A trigger on `degraded` moves away from the region that turned, not to it.
config: three/leaves-degraded.yaml
script:
  - {at: 61s, checks: {eu-west/replication/tcp: "fail: behind"}}
until: 4m
expect: |
  0s         answers  table 1: wallet = eu-west + us-east + ap-south for 10s (policy all); ledger-api = eu-west for 10s (not dialled yet: the policy's first choice)
  1m1s       world    eu-west/replication/tcp finds fail: behind
  1m5s       answers  table 2: wallet = eu-west + us-east + ap-south for 5s (policy all); ledger-api = eu-west for 5s (not dialled yet: the policy's first choice)
  1m10s      flip     eu-west healthy -> degraded (generation 1): eu-west/replication/tcp: behind
  1m10s      trigger  move holding: eu-west changed health; the workflow starts in 10s
  1m10s      answers  table 3: wallet = eu-west + us-east + ap-south for 10s (policy all); ledger-api = eu-west for 5s (not dialled yet: the policy's first choice)
  1m15s      answers  table 4: ledger-api = eu-west for 4s (not dialled yet: the policy's first choice)
  1m16s      answers  table 5: ledger-api = eu-west for 3s (not dialled yet: the policy's first choice)
  1m17s      answers  table 6: ledger-api = eu-west for 2s (not dialled yet: the policy's first choice)
  1m18s      answers  table 7: ledger-api = eu-west for 1s (not dialled yet: the policy's first choice)
  1m20s10ms  answers  table 8: ledger-api = us-east for 1s (dialled by move-14-xth3/dial: a workflow's stage)
  1m20s15ms  answers  table 9: ledger-api = us-east for 10s (dialled by move-14-xth3/dial: a workflow's stage)
  1m20s20ms  over     move succeeded
