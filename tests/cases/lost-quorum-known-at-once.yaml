about: a round that finds no leader brings the next one at once, and one when the time to truth is over; an election that ends in time moves nobody.
config: ../../config/pointsman.yaml
script:
  - {at: 61s, voters: {sessions/eu-west: "nnn"}}
  - {at: 66s, voters: {sessions/eu-west: "Lff"}}
  - {at: 2m1s, voters: {sessions/eu-west: "nn-"}}
  - {at: 3m1s, voters: {sessions/eu-west: "Lff"}}
until: 3m30s
expect: |
  0s         answers  table 1: storefront = eu-west for 10s (policy failover); petstore = eu-west for 10s (not dialled yet: the policy's first choice)
  1m1s       world    sessions/eu-west is nnn
  1m6s       world    sessions/eu-west is Lff
  2m1s       world    sessions/eu-west is nn-
  2m10s317ms answers  table 5: storefront = eu-west for 5s (policy failover); petstore = eu-west for 5s (not dialled yet: the policy's first choice)
  2m10s617ms flip     eu-west healthy -> no_quorum (generation 1): eu-west/quorum/sessions: 2 of 3 voters answer and know of no leader (1 silent)
  2m10s617ms trigger  petstore-failover holding: eu-west changed health; the workflow starts in 10s
  2m10s617ms answers  table 6: storefront = us-east for 10s (policy failover); petstore = eu-west for 5s (not dialled yet: the policy's first choice)
  2m15s      answers  table 7: petstore = eu-west for 4s (not dialled yet: the policy's first choice)
  2m16s      answers  table 8: petstore = eu-west for 3s (not dialled yet: the policy's first choice)
  2m17s      answers  table 9: petstore = eu-west for 2s (not dialled yet: the policy's first choice)
  2m18s      answers  table 10: petstore = eu-west for 1s (not dialled yet: the policy's first choice)
  2m20s627ms call     prescale (capacity), attempt 1
  2m20s627ms call     promote-database (database), attempt 1
  2m21s627ms outcome  prescale: applied, done
  2m21s627ms outcome  promote-database: applied, done
  2m21s637ms call     demote-database (database), attempt 1
  2m21s637ms answers  table 11: petstore = us-east for 1s (dialled by petstore-failover-23-xth3/dial: a workflow's stage)
  2m21s642ms answers  table 12: petstore = us-east for 10s (dialled by petstore-failover-23-xth3/dial: a workflow's stage)
  2m22s637ms outcome  demote-database: applied, done
  2m22s647ms over     petstore-failover succeeded
  3m1s       world    sessions/eu-west is Lff
  3m6s217ms  flip     eu-west no_quorum -> healthy (generation 2): every layer passes
  3m6s217ms  trigger  petstore-failover idle
  3m6s217ms  duty     eu-west active -> held
