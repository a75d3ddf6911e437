about: The checks saw the writer one round before it died, so the loss is bounded and the real rules ask nobody. The old writer is owed a fence.
config: pair/pointsman.yaml
script:
  - {at: 1s, agents: {promote: [rules]}}
  - {at: 61s, voters: {ledger-db: "xt"}}
until: 1m38s
expect: |
