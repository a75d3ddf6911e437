about: A region that a reload removes and another one brings back goes on where it was. Its flips are counted on, so that the next one starts the workflow; a drain still holds.
config: reload/pointsman.yaml
script:
  - {at: 61s, checks: {paris/service/tcp: "fail: connection refused"}}
  - {at: 2m, checks: {paris/service/tcp: "pass"}}
  - {at: 3m, order: "drain paris 20m"}
  - {at: 4m, reload: reload/without-paris.yaml}
  - {at: 5m, reload: reload/pointsman.yaml}
  - {at: 6m, order: "release paris"}
  - {at: 7m, checks: {paris/service/tcp: "fail: connection refused"}}
until: 8m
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
  3m         order    drain paris 20m
  3m         duty     paris held -> drained
  3m5ms      reply    paris: drain by alice until 1970-01-01T00:23:00Z: scenario
  4m         world    reload/without-paris.yaml is applied
  4m         answers  table 10: wallet = oslo for 10s (policy failover); ledger-api = oslo for 10s (dialled by move-10-xth3/dial: a workflow's stage)
  5m         world    reload/pointsman.yaml is applied
  5m         answers  table 11: wallet = oslo for 10s (policy failover); ledger-api = oslo for 10s (dialled by move-10-xth3/dial: a workflow's stage)
  5m         duty     paris active -> drained
  6m         order    release paris
  6m         answers  table 12: wallet = paris for 10s (policy failover)
  6m         duty     paris drained -> active
  6m5ms      reply    paris is released; it was: drain by alice until 1970-01-01T00:23:00Z: scenario; workflows may move back to it automatically
  7m         world    paris/service/tcp finds fail: connection refused
  7m         answers  table 13: wallet = paris for 5s (policy failover)
  7m5s       flip     paris healthy -> unreachable (generation 3): paris/service/tcp: connection refused
  7m5s       trigger  move idle: nothing to move out of paris
  7m5s       answers  table 14: wallet = oslo for 10s (policy failover)
