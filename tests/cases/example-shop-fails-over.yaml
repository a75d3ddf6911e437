about: The example shop loses a region. Clients of the catalogue leave at once; cart and checkout follow their database.
config: ../../config/shop.yaml
script:
  - {at: 1m, checks: {fra/reach/http: "fail: connection refused"}, voters: {orders-db: "xs", ledger-db: "xxss"}}
  - {at: 2m, voters: {orders-db: "xw", ledger-db: "xxws"}}
until: 4m
expect: |
  0s         answers  table 1: catalogue = fra 70 + ams 30 for 10s (policy weighted); cart = fra for 10s (not dialled yet: the policy's first choice); checkout = fra for 10s (not dialled yet: the policy's first choice); ledger = fra for 10s (not dialled yet: the policy's first choice)
  1m         world    fra/reach/http finds fail: connection refused
  1m         world    ledger-db is xxss
  1m         world    orders-db is xs
  1m         answers  table 2: catalogue = fra 70 + ams 30 for 5s (policy weighted); cart = fra for 5s (not dialled yet: the policy's first choice); checkout = fra for 5s (not dialled yet: the policy's first choice); ledger = fra for 5s (not dialled yet: the policy's first choice)
  1m300ms    flip     fra healthy -> unreachable (generation 1): fra/reach/http: connection refused
  1m300ms    trigger  make-room holding: fra changed health; the workflow starts in 5s
  1m300ms    trigger  shop-failover holding: fra changed health; the workflow starts in 20s
  1m300ms    trigger  ledger-failover holding: fra changed health; the workflow starts in 20s
  1m300ms    answers  table 3: catalogue = ams for 10s (policy weighted); cart = fra for 5s (not dialled yet: the policy's first choice); checkout = fra for 5s (not dialled yet: the policy's first choice); ledger = fra for 5s (not dialled yet: the policy's first choice)
  1m5s310ms  call     scale (capacity), attempt 1
  1m6s310ms  outcome  scale: applied, done
  1m6s320ms  over     make-room succeeded
  1m15s      answers  table 4: cart = fra for 4s (not dialled yet: the policy's first choice); checkout = fra for 4s (not dialled yet: the policy's first choice); ledger = fra for 4s (not dialled yet: the policy's first choice)
  1m15s308ms answers  table 5: cart = fra for 3s (not dialled yet: the policy's first choice); checkout = fra for 3s (not dialled yet: the policy's first choice); ledger = fra for 3s (not dialled yet: the policy's first choice)
  1m17s      answers  table 6: cart = fra for 2s (not dialled yet: the policy's first choice); checkout = fra for 2s (not dialled yet: the policy's first choice); ledger = fra for 2s (not dialled yet: the policy's first choice)
  1m18s      answers  table 7: cart = fra for 1s (not dialled yet: the policy's first choice); checkout = fra for 1s (not dialled yet: the policy's first choice); ledger = fra for 1s (not dialled yet: the policy's first choice)
  1m20s310ms call     room (capacity), attempt 1
  1m20s310ms call     orders-db (database), attempt 1
  1m20s310ms call     ledger-db (database), attempt 1
  1m21s310ms outcome  room: applied, done
  1m21s310ms outcome  orders-db: applied, done
  1m21s310ms outcome  ledger-db: applied, done
  1m21s320ms call     cart-answers (http), attempt 1
  1m21s320ms call     checkout-answers (http), attempt 1
  1m21s320ms answers  table 8: ledger = ams for 1s (dialled by ledger-failover-34-vfbe/dial: a workflow's stage)
  1m21s325ms answers  table 9: ledger = ams for 10s (dialled by ledger-failover-34-vfbe/dial: a workflow's stage)
  1m21s330ms over     ledger-failover succeeded
  1m22s320ms outcome  cart-answers: applied, done
  1m22s320ms outcome  checkout-answers: applied, done
  1m22s330ms answers  table 10: cart = ams for 1s (dialled by shop-failover-33-a325/dial: a workflow's stage); checkout = ams for 1s (dialled by shop-failover-33-a325/dial: a workflow's stage)
  1m22s335ms answers  table 11: cart = ams for 10s (dialled by shop-failover-33-a325/dial: a workflow's stage); checkout = ams for 10s (dialled by shop-failover-33-a325/dial: a workflow's stage)
  1m22s340ms over     shop-failover succeeded
  2m         world    ledger-db is xxws
  2m         world    orders-db is xw
