about: Only a standby in another region protects a database. A blip changes nothing, a rejected login ends the protection, and the time outlasts other reasons, a reload and a restart.
config: watched/pointsman.yaml
script:
  - {at: 5s, protection: true, voters: {db: wtt}}
  - {at: 7s, protection: true, voters: {db: wss}}
  - {at: 11s, protection: true, voters: {db: "w??"}}
  - {at: 19s, protection: true, voters: {db: wxx}}
  - {at: 29s, protection: true, voters: {db: wtx}}
  - {at: 35s, protection: true, reload: watched/pointsman.yaml, voters: {db: "---"}}
  - {at: 45s, protection: true, restart: true}
  - {at: 50s, protection: true, voters: {db: fws}}
  - {at: 55s, protection: true, voters: {db: sws}}
  - {at: 65s, protection: true, restart: true, voters: {db: xws}}
  - {at: 70s, protection: true, voters: {db: sws}}
until: 2m
expect: |
  0s         answers  table 1: shop = fra for 5s (not dialled yet: the policy's first choice)
  5s         safe     db: the standby in ams (192.0.2.2:5432) streams from the primary in fra
  5s         world    db is wtt
  7s         safe     db: the standby in ams (192.0.2.2:5432) streams from the primary in fra
  7s         world    db is wss
  11s        safe     db: the standby in ams (192.0.2.2:5432) streams from the primary in fra
  11s        world    db is w??
  19s        exposed  db NoStandby since 12s: the primary in fra has no standby in another region: ams (192.0.2.2:5432) rejects Pointsman's login
  19s        world    db is wxx
  29s        exposed  db NoStandby since 12s: the primary in fra has no standby in another region: ams (192.0.2.2:5432) refuses connections
  29s        world    db is wtx
  35s        exposed  db NotStreaming since 12s: the standby in ams (192.0.2.2:5432) does not stream from the primary in fra
  35s        world    db is ---
  35s        world    watched/pointsman.yaml is applied
  45s        exposed  db NotStreaming since 12s: the standby in ams (192.0.2.2:5432) does not stream from the primary in fra
  45s        world    the process is killed and started again
  45s        answers  table 1001: shop = fra for 5s (not dialled yet: the policy's first choice)
  50s        unknown  db since 12s: not measured yet
  50s        world    db is fws
  55s        exposed  db NoStandby since 12s: the primary in ams (192.0.2.2:5432) has no standby in another region: fra is fenced
  55s        world    db is sws
  1m1s       tell     on-call: Clients of shop cannot write to `db` since 00:00:51 UTC (10 s ago).
                      Cause: DNS still points to fra, but the primary is in ams.
                      No failover starts without an operator.
                      Your choices:
                      - To send them to ams:
                      pointsman dial shop ams=100 --reason misdirected_clients
                      Details: Clients cannot write to `db`: DNS points `shop` to fra, but the primary is in ams (192.0.2.2:5432).
  1m5s       safe     db: the standby in fra streams from the primary in ams (192.0.2.2:5432)
  1m5s       world    db is xws
  1m5s       world    the process is killed and started again
  1m5s       answers  table 2001: shop = fra for 5s (not dialled yet: the policy's first choice)
  1m10s      exposed  db NoStandby since 65s: the primary in ams (192.0.2.2:5432) has no standby in another region: fra refuses connections
  1m10s      world    db is sws
