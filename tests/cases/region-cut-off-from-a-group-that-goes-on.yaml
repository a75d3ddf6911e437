about: One etcd across three regions. The region that is cut off from the others leaves DNS alone, although its front end answers.
config: three/pointsman.yaml
script:
  - {at: 61s, voters: {ledger: "nLf"}}
  - {at: 4m, voters: {ledger: "fLf"}}
until: 6m
expect: |
  0s         answers  table 1: wallet = eu-west + us-east + ap-south for 10s (policy all); ledger-api = eu-west for 10s (not dialled yet: the policy's first choice)
  1m1s       world    ledger is nLf
  1m10s      flip     us-east healthy -> degraded (generation 1): us-east/quorum/ledger: 2 of 3 voters follow http://192.0.2.2:2379 in term 2; none can be spared
  1m10s      flip     ap-south healthy -> degraded (generation 1): ap-south/quorum/ledger: 2 of 3 voters follow http://192.0.2.2:2379 in term 2; none can be spared
  1m15s      answers  table 3: wallet = eu-west + us-east + ap-south for 5s (policy all); ledger-api = eu-west for 5s (not dialled yet: the policy's first choice)
  1m20s      flip     eu-west healthy -> no_quorum (generation 1): eu-west/quorum/ledger: its voters are cut off from the leader of term 2; the rest of the group is working
  1m20s      trigger  move holding: eu-west changed health; the workflow starts in 10s
  1m20s      answers  table 4: wallet = us-east + ap-south for 10s (policy all); ledger-api = eu-west for 5s (not dialled yet: the policy's first choice)
  1m25s      answers  table 5: ledger-api = eu-west for 4s (not dialled yet: the policy's first choice)
  1m26s      answers  table 6: ledger-api = eu-west for 3s (not dialled yet: the policy's first choice)
  1m27s      answers  table 7: ledger-api = eu-west for 2s (not dialled yet: the policy's first choice)
  1m28s      answers  table 8: ledger-api = eu-west for 1s (not dialled yet: the policy's first choice)
  1m30s10ms  answers  table 9: ledger-api = us-east for 1s (dialled by move-18-xth3/dial: a workflow's stage)
  1m30s15ms  answers  table 10: ledger-api = us-east for 10s (dialled by move-18-xth3/dial: a workflow's stage)
  1m30s20ms  over     move succeeded
  4m         world    ledger is fLf
  4m10s      flip     eu-west no_quorum -> healthy (generation 2): every layer passes
  4m10s      flip     us-east degraded -> healthy (generation 2): every layer passes
  4m10s      flip     ap-south degraded -> healthy (generation 2): every layer passes
  4m10s      trigger  move idle
  4m10s      duty     eu-west active -> held
  4m31s      answers  table 11: wallet = us-east + ap-south for 9s (policy all)
  4m32s      answers  table 12: wallet = us-east + ap-south for 8s (policy all)
  4m33s      answers  table 13: wallet = us-east + ap-south for 7s (policy all)
  4m34s      answers  table 14: wallet = us-east + ap-south for 6s (policy all)
  4m35s      answers  table 15: wallet = us-east + ap-south for 5s (policy all)
  4m40s      answers  table 16: wallet = eu-west + us-east + ap-south for 10s (policy all)
  4m40s      duty     eu-west held -> active
