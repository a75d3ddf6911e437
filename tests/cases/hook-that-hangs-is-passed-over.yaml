about: A stage that the rest does not need (`on_failure` is `continue`) holds up nobody, also when nobody can tell whether it was done.
config: asks/pointsman.yaml
script:
  - {at: 1m, checks: {eu-west/reach/tcp: "fail: connection refused"}, voters: {ledger-db: "-s"}, agents: {stop-jobs: [hangs]}}
until: 5m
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
  1m16s10ms  outcome  promote: applied, done
  1m16s20ms  call     stop-jobs (http), attempt 1
  1m31s30ms  answers  table 4: ledger-api = us-east for 5s (dialled by move-14-xth3/dial: a workflow's stage)
  1m31s35ms  answers  table 5: ledger-api = us-east for 10s (dialled by move-14-xth3/dial: a workflow's stage)
  1m31s40ms  over     move succeeded_with_exceptions
  1m31s40ms  tell     on-call: move-14-xth3 (from eu-west to us-east) has ended, succeeded with exceptions: `stop-jobs` failed, and may still take effect
  1m31s40ms  tell     pager: move-14-xth3 (from eu-west to us-east) has ended, succeeded with exceptions: `stop-jobs` failed, and may still take effect
  2m55s      tell     on-call: Applications may be unable to connect to `ledger-db`: eu-west does not answer, us-east is a standby. A standby is still connected to the writer, so no failover starts. Repair the network path, or stop the writer if it hangs.
  2m55s      tell     pager: Applications may be unable to connect to `ledger-db`: eu-west does not answer, us-east is a standby. A standby is still connected to the writer, so no failover starts. Repair the network path, or stop the writer if it hangs.
