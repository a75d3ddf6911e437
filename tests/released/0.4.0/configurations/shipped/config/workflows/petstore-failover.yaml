# Moves the petstore and its database out of a region that has lost quorum.
# `activate` and `deactivate` come from the trigger or command, so the same file also fails back.
version: 1
name: petstore-failover
description: Prescale the other region, make its PostgreSQL the primary, dial the traffic over.
timeout: 30m

defaults:
  timeout: 5m
  attempt_timeout: 30s
  retry: {max_attempts: 5, initial_interval: 1s, multiplier: 2.0, max_interval: 20s, jitter: full}
  on_failure: pause

stages:
  prescale:
    agent: capacity
    needs: []
    on_failure: continue        # too little capacity is better than none
    timeout: 1m
    attempt_timeout: 10s
    retry: {max_attempts: 4}
    spec:
      hook: {url: "http://127.0.0.1:9002/capacity"}
      percent: 100
  promote-database:
    agent: database
    needs: []
    timeout: 8m
    attempt_timeout: 90s
    spec: {cluster: petstore-db, role: writer}
  dial:
    agent: dial
    needs: [prescale, promote-database]
    spec: {service: petstore}
  demote-database:
    agent: database
    needs: [promote-database]
    spec: {cluster: petstore-db, role: reader}
