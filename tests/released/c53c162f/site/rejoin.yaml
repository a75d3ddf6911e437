version: 1
stages:
  rejoin:
    agent: database
    runs_on: db-fra
    attempt_timeout: 10m
    timeout: 1h
    retry: {max_attempts: 60, initial_interval: 200ms, max_interval: 1s}
    spec: {cluster: db, role: standby, lost_commits: save}
