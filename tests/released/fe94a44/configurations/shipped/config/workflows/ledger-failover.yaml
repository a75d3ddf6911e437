# A database under Patroni, whose regions each have a cluster of their own.
version: 1
stages:
  ledger-db:
    agent: database
    timeout: 20m
    attempt_timeout: 3m         # Patroni looks at its own state every 10 s, and promotes only then
    spec: {cluster: ledger-db, role: writer}
  dial:
    agent: dial
    spec: {service: ledger}
