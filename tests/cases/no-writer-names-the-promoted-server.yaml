about: The promoted server stops accepting writes, and the replaced one accepts them for a moment before it is fenced. The alert names the promoted server, because a move to the replaced one would be refused.
config: watched/pointsman.yaml
database_events: true
script:
  - {at: 10s, order: run move fra ams, outputs: {promote: {promotion: "1.7"}}}
  - {at: 11s, voters: {db: fws}}
  - {at: 31s, voters: {db: wfs}}
  - {at: 36s, voters: {db: ffs}}
until: 70s
expect: |
