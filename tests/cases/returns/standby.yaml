version: 1
stages:
  rejoin:
    agent: database
    runs_on: "db-${activate}"
    timeout: 72h
    attempt_timeout: 6h
    retry: {max_attempts: 10, initial_interval: 10s, max_interval: 10m, jitter: none}
    spec: {cluster: db, role: standby}
