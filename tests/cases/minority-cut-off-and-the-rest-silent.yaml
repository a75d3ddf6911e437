about: One voter of three, each in a region of its own, knows of no leader, and the others are silent. That speaks against its own region and says nothing of the others - they keep their traffic.
config: three/pointsman.yaml
script:
  - {at: 61s, voters: {ledger: "n--"}}
until: 3m
expect: |
  0s         answers  table 1: wallet = eu-west + us-east + ap-south for 10s (policy all); ledger-api = eu-west for 10s (not dialled yet: the policy's first choice)
  1m1s       world    ledger is n--
  1m15s      answers  table 3: wallet = eu-west + us-east + ap-south for 5s (policy all); ledger-api = eu-west for 5s (not dialled yet: the policy's first choice)
  1m20s      flip     eu-west healthy -> no_quorum (generation 1): eu-west/quorum/ledger: 1 of 3 voters answer and know of no leader (2 silent)
  1m20s      trigger  move holding: eu-west changed health; the workflow starts in 10s
  1m20s      answers  table 4: wallet = us-east + ap-south for 10s (policy all); ledger-api = eu-west for 5s (not dialled yet: the policy's first choice)
  1m25s      answers  table 5: ledger-api = eu-west for 4s (not dialled yet: the policy's first choice)
  1m26s      answers  table 6: ledger-api = eu-west for 3s (not dialled yet: the policy's first choice)
  1m27s      answers  table 7: ledger-api = eu-west for 2s (not dialled yet: the policy's first choice)
  1m28s      answers  table 8: ledger-api = eu-west for 1s (not dialled yet: the policy's first choice)
  1m30s      trigger  move blocked: a whole cluster is lost (eu-west/quorum/ledger: 1 of 3 voters answer and know of no leader (2 silent)), not just eu-west: a failover would not fix it
  1m30s5ms   answers  table 9: ledger-api = eu-west for 5s (not dialled yet: the policy's first choice)
  1m38s      stalled  test sees eu-west lost, and move has not failed over: a whole cluster is lost (eu-west/quorum/ledger: 1 of 3 voters answer and know of no leader (2 silent)), not just eu-west: a failover would not fix it. To override: pointsman workflow run move --from eu-west --to us-east --even-if-unfit --reason 'eu-west is lost'
