about: A triggered workflow only dials a service whose writer another workflow moves. The guard that refuses an operator blocks the trigger too, and the stall is reported.
config: dial-only/pointsman.yaml
script:
  - {at: 30s, checks: {eu-west/reach/tcp: "fail: refused"}}
  - {at: 90s, order: "run clients eu-west us-east"}
until: 100s
expect: |
  x
