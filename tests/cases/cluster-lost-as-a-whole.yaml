about: A group across regions that is lost as a whole is nobody's loss in particular. The all-down policy answers, and no workflow moves anything.
config: three/pointsman.yaml
script:
  - {at: 61s, voters: {ledger: "nnn"}}
  - {at: 4m, voters: {ledger: "Lff"}}
until: 6m
expect: |
  0s         answers  table 1: wallet = eu-west + us-east + ap-south for 10s (policy all); ledger-api = eu-west for 10s (not dialled yet: the policy's first choice)
  1m1s       world    ledger is nnn
  1m15s      answers  table 3: wallet = eu-west + us-east + ap-south for 5s (policy all); ledger-api = eu-west for 5s (not dialled yet: the policy's first choice)
  1m20s      flip     eu-west healthy -> no_quorum (generation 1): eu-west/quorum/ledger: 3 of 3 voters answer and know of no leader
  1m20s      flip     us-east healthy -> no_quorum (generation 1): us-east/quorum/ledger: 3 of 3 voters answer and know of no leader
  1m20s      flip     ap-south healthy -> no_quorum (generation 1): ap-south/quorum/ledger: 3 of 3 voters answer and know of no leader
  1m20s      trigger  move holding: eu-west changed health; the workflow starts in 10s
  1m20s      answers  table 4: wallet = eu-west + us-east + ap-south for 15s (no region is fit: all_down is serve_all); ledger-api = eu-west for 5s (not dialled yet: the policy's first choice)
  1m25s      answers  table 5: ledger-api = eu-west for 4s (not dialled yet: the policy's first choice)
  1m26s      answers  table 6: ledger-api = eu-west for 3s (not dialled yet: the policy's first choice)
  1m27s      answers  table 7: ledger-api = eu-west for 2s (not dialled yet: the policy's first choice)
  1m28s      answers  table 8: ledger-api = eu-west for 1s (not dialled yet: the policy's first choice)
  1m30s      trigger  move blocked: a whole cluster is lost (eu-west/quorum/ledger: 3 of 3 voters answer and know of no leader), not just eu-west: a failover would not fix it
  1m30s5ms   answers  table 9: ledger-api = eu-west for 5s (not dialled yet: the policy's first choice)
  1m38s      stalled  test sees eu-west lost, and move has not failed over: a whole cluster is lost (eu-west/quorum/ledger: 3 of 3 voters answer and know of no leader), not just eu-west: a failover would not fix it. To override: pointsman workflow run move --from eu-west --to us-east --even-if-unfit --reason 'eu-west is lost'
  4m         world    ledger is Lff
  4m         answers  table 10: wallet = eu-west + us-east + ap-south for 10s (no region is fit: all_down is serve_all)
  4m5s       answers  table 11: wallet = eu-west + us-east + ap-south for 5s (no region is fit: all_down is serve_all)
  4m10s      flip     eu-west no_quorum -> healthy (generation 2): every layer passes
  4m10s      flip     us-east no_quorum -> healthy (generation 2): every layer passes
  4m10s      flip     ap-south no_quorum -> healthy (generation 2): every layer passes
  4m10s      trigger  move idle
  4m10s      answers  table 12: wallet = eu-west + us-east + ap-south for 10s (no region is in service, so one that waits for failback is used; policy all); ledger-api = eu-west for 10s (not dialled yet: the policy's first choice)
  4m10s      duty     eu-west active -> held
  4m10s      duty     us-east active -> held
  4m10s      duty     ap-south active -> held
  4m40s      answers  table 12: wallet = eu-west + us-east + ap-south for 10s (policy all)
  4m40s      duty     eu-west held -> active
  4m40s      duty     us-east held -> active
  4m40s      duty     ap-south held -> active
