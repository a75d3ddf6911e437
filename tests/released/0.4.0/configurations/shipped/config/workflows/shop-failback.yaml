# A planned failback. It needs a recent backup, and rolls back if the database cannot be moved.
#
#     pointsman workflow run shop-failback --from ams --reason "fra is repaired"
version: 1
defaults: {on_failure: rollback}
stages:
  # The backup service answers 200 if the newest backup is younger than a day and was restored as a test.
  backup:
    agent: http
    retry: {max_attempts: 1}
    spec: {url: "https://backups.example.com/orders-db/verified?within=24h", method: GET}
  # Payments are paused while the database moves; the queue keeps the orders.
  hold-payments:
    agent: http
    spec: {url: "https://payments.example.com/hold", method: PUT}
    rollback: {agent: http, spec: {url: "https://payments.example.com/hold", method: DELETE}}
  orders-db:
    agent: database
    spec: {cluster: orders-db, role: writer}
  dial:
    agent: dial
    spec: {services: [cart, checkout]}
  release-payments:
    agent: http
    spec: {url: "https://payments.example.com/hold", method: DELETE}
