# Makes the old writer a standby when it is back. See docs/how-to/rejoin-postgresql.md.
version: 1
stages:
  rejoin:
    agent: database
    runs_on: "db-${activate}"
    timeout: 36h
    attempt_timeout: 6h         # enough for a complete copy
    retry: {max_attempts: 100, max_interval: 1m}        # outlasts a reboot of the host
    spec: {cluster: orders-db, role: standby}
