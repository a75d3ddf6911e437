# Makes the old primary a standby when it is back. See docs/how-to/fail-back.md.
version: 1
stages:
  rejoin:
    agent: database
    runs_on: "db-${activate}"
    timeout: 72h
    attempt_timeout: 6h         # enough for a complete copy
    retry: {max_attempts: 10, initial_interval: 10s, max_interval: 10m, jitter: none}   # outlasts a reboot
    spec: {cluster: orders-db, role: standby}
