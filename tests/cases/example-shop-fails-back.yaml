about: The planned way back of the example shop. The payments are held while its database cannot be moved, and released when it is given up.
config: ../../config/shop.yaml
script:
  - {at: 30s, order: "run shop-failback fra", agents: {orders-db: [never]}}
until: 2m
expect: |
  0s         answers  table 1: catalogue = fra 70 + ams 30 for 10s (policy weighted); cart = fra for 10s (not dialled yet: the policy's first choice); checkout = fra for 10s (not dialled yet: the policy's first choice); ledger = fra for 10s (not dialled yet: the policy's first choice)
  30s        order    run shop-failback fra
  30s5ms     answers  table 2: cart = fra for 1s (not dialled yet: the policy's first choice); checkout = fra for 1s (not dialled yet: the policy's first choice)
  30s5ms     reply    shop-failback-11-xth3
  30s10ms    call     backup (http), attempt 1
  31s10ms    outcome  backup: applied, done
  31s20ms    call     hold-payments (http), attempt 1
  32s20ms    outcome  hold-payments: applied, done
  39s10ms    call     orders-db.ttl (wait), attempt 1
  40s10ms    outcome  orders-db.ttl: applied, done
  40s20ms    call     orders-db (database), attempt 1
  41s20ms    outcome  orders-db: not applied, it cannot be done
  41s25ms    answers  table 3: cart = fra for 5s (not dialled yet: the policy's first choice); checkout = fra for 5s (not dialled yet: the policy's first choice)
  41s30ms    call     hold-payments.rollback (http), attempt 1
  42s30ms    outcome  hold-payments.rollback: applied, done
  42s40ms    over     shop-failback failed
  42s40ms    answers  table 4: cart = fra for 10s (not dialled yet: the policy's first choice); checkout = fra for 10s (not dialled yet: the policy's first choice)
