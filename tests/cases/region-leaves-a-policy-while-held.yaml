about: A reload takes a region out of every policy while it waits for failback. Nothing holds it then; back in the policy it still waits, and can be released.
config: reload/pointsman.yaml
script:
  - {at: 61s, checks: {paris/service/tcp: "fail: connection refused"}}
  - {at: 2m, checks: {paris/service/tcp: "pass"}}
  - {at: 3m, reload: reload/paris-serves-nothing.yaml}
  - {at: 4m, reload: reload/pointsman.yaml}
  - {at: 5m, order: "release paris"}
until: 6m
expect: |
  0s         answers  table 1: wallet = paris for 10s (policy failover); ledger-api = paris for 10s (not dialled yet: the policy's first choice)
  1m1s       world    paris/service/tcp finds fail: connection refused
  1m5s       answers  table 2: wallet = paris for 5s (policy failover); ledger-api = paris for 5s (not dialled yet: the policy's first choice)
  1m10s      flip     paris healthy -> unreachable (generation 1): paris/service/tcp: connection refused
  1m10s      trigger  move holding: paris changed health; the workflow starts in 10s
  1m10s      answers  table 3: wallet = oslo for 10s (policy failover); ledger-api = paris for 5s (not dialled yet: the policy's first choice)
  1m15s      answers  table 4: ledger-api = paris for 4s (not dialled yet: the policy's first choice)
  1m16s      answers  table 5: ledger-api = paris for 3s (not dialled yet: the policy's first choice)
  1m17s      answers  table 6: ledger-api = paris for 2s (not dialled yet: the policy's first choice)
  1m18s      answers  table 7: ledger-api = paris for 1s (not dialled yet: the policy's first choice)
  1m20s10ms  answers  table 8: ledger-api = oslo for 1s (dialled by move-10-xth3/dial: a workflow's stage)
  1m20s15ms  answers  table 9: ledger-api = oslo for 10s (dialled by move-10-xth3/dial: a workflow's stage)
  1m20s20ms  over     move succeeded
  2m         world    paris/service/tcp finds pass
  2m10s      flip     paris unreachable -> healthy (generation 2): every layer passes
  2m10s      trigger  move idle
  2m10s      duty     paris active -> held
  3m         world    reload/paris-serves-nothing.yaml is applied
  3m         answers  table 10: wallet = oslo for 10s (policy failover); ledger-api = oslo for 10s (dialled by move-10-xth3/dial: a workflow's stage)
  3m         duty     paris held -> active
  4m         world    reload/pointsman.yaml is applied
  4m         answers  table 11: wallet = oslo for 10s (policy failover); ledger-api = oslo for 10s (dialled by move-10-xth3/dial: a workflow's stage)
  4m         duty     paris active -> held
  5m         order    release paris
  5m         answers  table 12: wallet = paris for 10s (policy failover)
  5m         duty     paris held -> active
  5m5ms      reply    paris is released; it returns to wallet; ledger-api moves when it is dialled; workflows may move back to it automatically
