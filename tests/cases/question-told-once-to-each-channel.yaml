about: Every channel is told of a question once, whatever restarts meanwhile, and once more when it is over. One that is down is told later, one that hangs holds up nobody.
config: asks/pointsman.yaml
script:
  - {at: 1m, checks: {eu-west/reach/tcp: "fail: connection refused"}, voters: {ledger-db: "-s"}, agents: {promote: [ask], pager: [unreachable, unreachable, applied]}}
  - {at: 3m, restart: true}
  - {at: 5m, order: "retry move promote"}
  - {at: 6m, order: "approve move"}
  - {at: 6m1s, voters: {ledger-db: "-w"}}
  - {at: 8m, agents: {on-call: [hangs], promote: [never]}, order: "run move us-east --even-if-unfit"}
until: 10m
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
  1m18s15ms  tell     pager: move-14-xth3 (from eu-west to us-east) waits for an operator: promote is asking: may it be done?
  1m21s15ms  tell     pager: move-14-xth3 (from eu-west to us-east) waits for an operator: promote is asking: may it be done?
  3m         world    the process is killed and started again
  3m         trigger  move holding: eu-west changed health; the workflow starts in 10s
  3m         answers  table 1001: ledger-api = eu-west for 5s (not dialled yet: the policy's first choice)
  3m10s      trigger  move ran: the workflow has already run for this health change of eu-west
  5m         order    retry move promote
  5m5ms      reply    move-14-xth3
  5m10ms     call     promote (database), attempt 2
  5m1s10ms   outcome  promote: asks: may it be done?
  6m         order    approve move
  6m5ms      reply    move-14-xth3
  6m10ms     call     promote (database), attempt 3, approved
  6m1s       world    ledger-db is -w
  6m1s10ms   outcome  promote: applied, done
  6m1s20ms   call     stop-jobs (http), attempt 1
  6m2s20ms   outcome  stop-jobs: applied, done
  6m2s30ms   answers  table 1002: ledger-api = us-east for 5s (dialled by move-14-xth3/dial: a workflow's stage)
  6m2s35ms   answers  table 1003: ledger-api = us-east for 10s (dialled by move-14-xth3/dial: a workflow's stage)
  6m2s40ms   over     move succeeded
  6m2s40ms   tell     on-call: move-14-xth3 (from eu-west to us-east) has ended, succeeded
  6m2s40ms   tell     pager: move-14-xth3 (from eu-west to us-east) has ended, succeeded
  8m         order    run move us-east --even-if-unfit
  8m5ms      answers  table 1004: ledger-api = us-east for 5s (dialled by move-14-xth3/dial: a workflow's stage)
  8m5ms      reply    move-41-g7zp
  8m10ms     call     room (capacity), attempt 1
  8m10ms     call     promote (database), attempt 1
  8m1s10ms   outcome  room: applied, done
  8m1s10ms   outcome  promote: not applied, it cannot be done
  8m1s15ms   tell     on-call: move-41-g7zp (from us-east to eu-west) waits for an operator: promote is failed: it cannot be done
  8m1s15ms   tell     pager: move-41-g7zp (from us-east to eu-west) waits for an operator: promote is failed: it cannot be done
