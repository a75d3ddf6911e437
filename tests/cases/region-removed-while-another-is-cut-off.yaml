about: A reload removes a region while another one is cut off from its group. What was judged of the others stays theirs - ids of regions have moved, names have not.
config: three/with-edge.yaml
script:
  - {at: 61s, voters: {ledger: "fLn"}}
  - {at: 2m, reload: three/pointsman.yaml}
  - {at: 4m, voters: {ledger: "fLb"}}
  - {at: 5m, voters: {ledger: "fLf"}}
until: 6m
expect: |
  0s         answers  table 1: wallet = eu-west + us-east + ap-south for 10s (policy all); ledger-api = eu-west for 10s (not dialled yet: the policy's first choice)
  1m1s       world    ledger is fLn
  1m10s      flip     eu-west healthy -> degraded (generation 1): eu-west/quorum/ledger: 2 of 3 voters follow http://192.0.2.2:2379 in term 2; none can be spared
  1m10s      flip     us-east healthy -> degraded (generation 1): us-east/quorum/ledger: 2 of 3 voters follow http://192.0.2.2:2379 in term 2; none can be spared
  1m15s      answers  table 3: wallet = eu-west + us-east + ap-south for 5s (policy all)
  1m20s      flip     ap-south healthy -> no_quorum (generation 1): ap-south/quorum/ledger: its voters are cut off from the leader of term 2; the rest of the group is working
  1m20s      answers  table 4: wallet = eu-west + us-east for 10s (policy all)
  2m         world    three/pointsman.yaml is applied
  2m         answers  table 5: wallet = eu-west + us-east for 10s (policy all); ledger-api = eu-west for 10s (not dialled yet: the policy's first choice)
  4m         world    ledger is fLb
  4m10s      flip     eu-west degraded -> healthy (generation 2): every layer passes
  4m10s      flip     us-east degraded -> healthy (generation 2): every layer passes
  5m         world    ledger is fLf
  5m10s      flip     ap-south no_quorum -> healthy (generation 2): every layer passes
  5m10s      duty     ap-south active -> held
  5m31s      answers  table 6: wallet = eu-west + us-east for 9s (policy all)
  5m32s      answers  table 7: wallet = eu-west + us-east for 8s (policy all)
  5m33s      answers  table 8: wallet = eu-west + us-east for 7s (policy all)
  5m34s      answers  table 9: wallet = eu-west + us-east for 6s (policy all)
  5m35s      answers  table 10: wallet = eu-west + us-east for 5s (policy all)
  5m40s      answers  table 11: wallet = eu-west + us-east + ap-south for 10s (policy all)
  5m40s      duty     ap-south held -> active
