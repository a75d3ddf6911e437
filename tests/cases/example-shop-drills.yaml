about: The monthly drill of the example shop moves one percent of the catalogue's clients, on top of its weights.
config: ../../config/shop.yaml
script:
  - {at: 30s, order: "drill catalogue-away fra 1 5m"}
  - {at: 1m, order: "run catalogue-away fra"}
until: 3m
expect: |
  0s         answers  table 1: catalogue = fra 70 + ams 30 for 10s (policy weighted); cart = fra for 10s (not dialled yet: the policy's first choice); checkout = fra for 10s (not dialled yet: the policy's first choice); ledger = fra for 10s (not dialled yet: the policy's first choice)
  30s        order    drill catalogue-away fra 1 5m
  30s5ms     reply    catalogue-away-drill-11-xth3
  30s10ms    answers  table 2: catalogue = fra 69 + ams 31 for 10s (dialled by catalogue-away-drill-11-xth3/send until 1970-01-01T00:05:30Z: a workflow's stage)
  30s20ms    call     watch (wait), attempt 1
  31s20ms    outcome  watch: applied, done
  31s30ms    over     catalogue-away-drill succeeded
  31s30ms    answers  table 3: catalogue = fra 70 + ams 30 for 10s (policy weighted)
  1m         order    run catalogue-away fra
  1m5ms      answers  table 4: catalogue = fra 70 + ams 30 for 1s (policy weighted)
  1m5ms      reply    catalogue-away-21-a325
  1m10ms     call     room (capacity), attempt 1
  1m1s10ms   outcome  room: applied, done
  1m1s20ms   answers  table 5: catalogue = ams for 1s (dialled by catalogue-away-21-a325/dial: a workflow's stage)
  1m1s25ms   answers  table 6: catalogue = ams for 10s (dialled by catalogue-away-21-a325/dial: a workflow's stage)
  1m1s30ms   over     catalogue-away succeeded
