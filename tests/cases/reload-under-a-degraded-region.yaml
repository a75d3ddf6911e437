about: A reload moves no traffic off a degraded region that serves.
config: ../released/configurations/shipped/config/pointsman.yaml
script:
  - {at: 61s, voters: {sessions/eu-west: "Lfx"}}
  - {at: 2m, reload: ../../config/pointsman.yaml}
until: 3m
expect: |
  0s         answers  table 1: storefront = eu-west for 10s (policy failover); petstore = eu-west for 10s (not dialled yet: the policy's first choice)
  1m1s       world    sessions/eu-west is Lfx
  1m10s      flip     eu-west healthy -> degraded (generation 1): eu-west/quorum/sessions: 2 of 3 voters follow http://127.0.0.1:2379 in term 2; none can be spared (1 refused)
  2m         world    ../../config/pointsman.yaml is applied
  2m         answers  table 2: storefront = eu-west for 10s (policy failover); petstore = eu-west for 10s (not dialled yet: the policy's first choice)
