# Makes the old writer a standby when it is back, and reports that. See docs/how-to/rejoin-postgresql.md.
version: 1
stages:
  rejoin:
    agent: database
    runs_on: "in-${activate}"
    timeout: 12h
    attempt_timeout: 6h         # enough for a complete copy
    spec: {cluster: petstore-db, role: standby}
  report:
    agent: notify
    spec: {channel: on-call, message: "petstore-db is protected again: ${activate} follows ${deactivate}"}
