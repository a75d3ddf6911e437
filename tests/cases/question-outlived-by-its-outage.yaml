about: A question that nobody has answered ends with the outage that raised it, and the next outage is handled.
config: asks/pointsman.yaml
script:
  - {at: 1m, checks: {eu-west/reach/tcp: "fail: connection refused"}, voters: {ledger-db: "-s"}, agents: {promote: [ask]}}
  - {at: 20m, checks: {eu-west/reach/tcp: pass}, voters: {ledger-db: "ws"}}
  - {at: 22m, order: "approve move"}
  - {at: 30m, checks: {eu-west/reach/tcp: "fail: connection refused"}, voters: {ledger-db: "-s"}, agents: {promote: [applied]}}
until: 32m
expect: |
  0s         answers  table 1: ledger-api = eu-west for 10s (not dialled yet: the policy's first choice)
  1m         world    eu-west/reach/tcp finds fail: connection refused
  1m         world    ledger-db is -s
  1m         answers  table 2: ledger-api = eu-west for 5s (not dialled yet: the policy's first choice)
  1m5s       flip     eu-west healthy -> unreachable (generation 1): eu-west/reach/tcp: connection refused
  1m5s       flip     us-east healthy -> degraded (generation 1): us-east/quorum/ledger-db: 192.0.2.2:5432 is a standby and can be promoted; the writer 192.0.2.1:5432 does not answer: no answer
  1m5s       trigger  move holding: eu-west changed health; the workflow starts in 10s
  1m5s       answers  table 3: ledger-api = eu-west for 5s (not dialled yet: the policy's first choice)
  1m15s10ms  call     room (capacity), attempt 1
  1m15s10ms  call     promote (database), attempt 1
  1m16s10ms  outcome  room: applied, done
  1m16s10ms  outcome  promote: asks: may it be done?
  1m16s15ms  tell     on-call: move-14-xth3 (from eu-west to us-east) waits for an operator: promote is asking: may it be done?
  1m16s15ms  tell     pager: move-14-xth3 (from eu-west to us-east) waits for an operator: promote is asking: may it be done?
  20m        world    eu-west/reach/tcp finds pass
  20m        world    ledger-db is ws
  20m10s     flip     eu-west unreachable -> healthy (generation 2): every layer passes
  20m10s     flip     us-east degraded -> healthy (generation 2): every layer passes
  20m10s     trigger  move idle
  20m10s     duty     eu-west active -> held
  20m10s10ms over     move cancelled
  20m10s10ms answers  table 5: ledger-api = eu-west for 10s (not dialled yet: the policy's first choice)
  20m10s10ms tell     on-call: move-14-xth3 (from eu-west to us-east) has ended, cancelled: pointsman: eu-west has been serving again since 1970-01-01T00:20:10Z; neither a writer nor traffic was moved, and the capacity that `room` has added stays
  20m10s10ms tell     pager: move-14-xth3 (from eu-west to us-east) has ended, cancelled: pointsman: eu-west has been serving again since 1970-01-01T00:20:10Z; neither a writer nor traffic was moved, and the capacity that `room` has added stays
  22m        order    approve move
  22m        refused  `move-14-xth3` has been over since 1970-01-01T00:20:10Z: pointsman: eu-west has been serving again since 1970-01-01T00:20:10Z; neither a writer nor traffic was moved, and the capacity that `room` has added stays
  30m        world    eu-west/reach/tcp finds fail: connection refused
  30m        world    ledger-db is -s
  30m        answers  table 6: ledger-api = eu-west for 5s (not dialled yet: the policy's first choice)
  30m5s      flip     eu-west healthy -> unreachable (generation 3): eu-west/reach/tcp: connection refused
  30m5s      flip     us-east healthy -> degraded (generation 3): us-east/quorum/ledger-db: 192.0.2.2:5432 is a standby and can be promoted; the writer 192.0.2.1:5432 does not answer: no answer
  30m5s      trigger  move holding: eu-west changed health; the workflow starts in 10s
  30m5s      answers  table 7: ledger-api = eu-west for 5s (not dialled yet: the policy's first choice)
  30m5s      duty     eu-west held -> active
  30m15s10ms call     room (capacity), attempt 1
  30m15s10ms call     promote (database), attempt 1
  30m16s10ms outcome  room: applied, done
  30m16s10ms outcome  promote: applied, done
  30m16s20ms call     stop-jobs (http), attempt 1
  30m17s20ms outcome  stop-jobs: applied, done
  30m17s30ms answers  table 8: ledger-api = us-east for 5s (dialled by move-35-a325/dial: a workflow's stage)
  30m17s35ms answers  table 9: ledger-api = us-east for 10s (dialled by move-35-a325/dial: a workflow's stage)
  30m17s40ms over     move succeeded
  30m17s40ms tell     on-call: move-35-a325 (from eu-west to us-east) has ended, succeeded
  30m17s40ms tell     pager: move-35-a325 (from eu-west to us-east) has ended, succeeded
  31m20s     tell     on-call: Applications may be unable to connect to `ledger-db`: eu-west does not answer, us-east is a standby. A standby is still connected to the writer, so no failover starts. Repair the network path, or stop the writer if it hangs.
  31m20s     tell     pager: Applications may be unable to connect to `ledger-db`: eu-west does not answer, us-east is a standby. A standby is still connected to the writer, so no failover starts. Repair the network path, or stop the writer if it hangs.
