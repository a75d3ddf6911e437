about: Silence was chosen to mean lost quorum. A group across regions that is silent as a whole is lost as a whole - no workflow starts, although a region without a voter is healthy.
config: three/outsider.yaml
script:
  - {at: 61s, voters: {ledger: "---"}}
until: 4m
expect: |
  0s         answers  table 1: wallet = eu-west + us-east + ap-south for 10s (policy all); ledger-api = eu-west for 10s (not dialled yet: the policy's first choice)
  1m1s       world    ledger is ---
  1m5s       answers  table 2: wallet = eu-west + us-east + ap-south for 5s (policy all); ledger-api = eu-west for 5s (not dialled yet: the policy's first choice)
  1m10s      flip     eu-west healthy -> no_quorum (generation 1): eu-west/quorum/ledger: no voter answers (3 silent): no answer
  1m10s      flip     us-east healthy -> no_quorum (generation 1): us-east/quorum/ledger: no voter answers (3 silent): no answer
  1m10s      trigger  move holding: eu-west changed health; the workflow starts in 10s
  1m10s      answers  table 3: wallet = ap-south for 10s (policy all); ledger-api = eu-west for 5s (not dialled yet: the policy's first choice)
  1m15s      answers  table 4: ledger-api = eu-west for 4s (not dialled yet: the policy's first choice)
  1m16s      answers  table 5: ledger-api = eu-west for 3s (not dialled yet: the policy's first choice)
  1m17s      answers  table 6: ledger-api = eu-west for 2s (not dialled yet: the policy's first choice)
  1m18s      answers  table 7: ledger-api = eu-west for 1s (not dialled yet: the policy's first choice)
  1m20s      trigger  move blocked: a whole cluster is lost (eu-west/quorum/ledger: no voter answers (3 silent): no answer), not just eu-west: a failover would not fix it
  1m20s5ms   answers  table 8: ledger-api = eu-west for 5s (not dialled yet: the policy's first choice)
  1m28s      stalled  test sees eu-west lost, and move has not failed over: a whole cluster is lost (eu-west/quorum/ledger: no voter answers (3 silent): no answer), not just eu-west: a failover would not fix it. To override: pointsman workflow run move --from eu-west --to ap-south --reason 'eu-west is lost'
