# Makes the servers of a returning region follow the primary. Commits that only they have are saved and reported.
version: 1
stages:
  rejoin:
    agent: database
    runs_on: "db-${activate}_*"
    timeout: 72h
    attempt_timeout: 6h         # enough for a complete copy
    retry: {max_attempts: 10, initial_interval: 10s, max_interval: 10m, jitter: none}   # outlasts a reboot
    spec: {cluster: db, role: standby, lost_commits: save}
