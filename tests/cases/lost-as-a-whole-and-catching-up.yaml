about: A group across regions was lost as a whole and is catching up. Until it has, the loss is still the whole group's - no workflow starts.
config: three/outsider.yaml
script:
  - {at: 61s, voters: {ledger: "nnn"}}
  - {at: 4m, voters: {ledger: "Lbb"}}
  - {at: 6m, voters: {ledger: "Lff"}}
until: 8m
expect: |
  0s         answers  table 1: wallet = eu-west + us-east + ap-south for 10s (policy all); ledger-api = eu-west for 10s (not dialled yet: the policy's first choice)
  1m1s       world    ledger is nnn
  1m15s      answers  table 3: wallet = eu-west + us-east + ap-south for 5s (policy all); ledger-api = eu-west for 5s (not dialled yet: the policy's first choice)
  1m20s      flip     eu-west healthy -> no_quorum (generation 1): eu-west/quorum/ledger: 3 of 3 voters answer and know of no leader
  1m20s      flip     us-east healthy -> no_quorum (generation 1): us-east/quorum/ledger: 3 of 3 voters answer and know of no leader
  1m20s      trigger  move holding: eu-west changed health; the workflow starts in 10s
  1m20s      answers  table 4: wallet = ap-south for 10s (policy all); ledger-api = eu-west for 5s (not dialled yet: the policy's first choice)
  1m25s      answers  table 5: ledger-api = eu-west for 4s (not dialled yet: the policy's first choice)
  1m26s      answers  table 6: ledger-api = eu-west for 3s (not dialled yet: the policy's first choice)
  1m27s      answers  table 7: ledger-api = eu-west for 2s (not dialled yet: the policy's first choice)
  1m28s      answers  table 8: ledger-api = eu-west for 1s (not dialled yet: the policy's first choice)
  1m30s      trigger  move blocked: a whole cluster is lost (eu-west/quorum/ledger: 3 of 3 voters answer and know of no leader), not just eu-west: a failover would not fix it
  1m30s5ms   answers  table 9: ledger-api = eu-west for 5s (not dialled yet: the policy's first choice)
  1m38s      stalled  test sees eu-west lost, and move has not failed over: a whole cluster is lost (eu-west/quorum/ledger: 3 of 3 voters answer and know of no leader), not just eu-west: a failover would not fix it. To override: pointsman workflow run move --from eu-west --to ap-south --reason 'eu-west is lost'
  4m         world    ledger is Lbb
  4m         trigger  move blocked: a whole cluster is lost (eu-west/quorum/ledger: quorum is back; 1 voters have applied up to 100), not just eu-west: a failover would not fix it
  6m         world    ledger is Lff
  6m10s      flip     eu-west no_quorum -> healthy (generation 2): every layer passes
  6m10s      flip     us-east no_quorum -> healthy (generation 2): every layer passes
  6m10s      trigger  move idle
  6m10s      answers  table 10: ledger-api = eu-west for 10s (not dialled yet: the policy's first choice)
  6m10s      duty     eu-west active -> held
  6m10s      duty     us-east active -> held
  6m31s      answers  table 11: wallet = ap-south for 9s (policy all)
  6m32s      answers  table 12: wallet = ap-south for 8s (policy all)
  6m33s      answers  table 13: wallet = ap-south for 7s (policy all)
  6m34s      answers  table 14: wallet = ap-south for 6s (policy all)
  6m35s      answers  table 15: wallet = ap-south for 5s (policy all)
  6m40s      answers  table 16: wallet = eu-west + us-east + ap-south for 10s (policy all)
  6m40s      duty     eu-west held -> active
  6m40s      duty     us-east held -> active
