# Fails over a database that has a separate Patroni cluster in each region.
version: 1
stages:
  ledger-db:
    agent: database
    timeout: 20m
    attempt_timeout: 3m         # Patroni promotes in its next loop, which runs every 10 s
    spec: {cluster: ledger-db, role: writer}
  dial:
    agent: dial
    spec: {service: ledger}
