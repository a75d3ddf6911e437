# Active/active: when a region fails, DNS sends its clients to the other region. This workflow adds capacity there.
version: 1
parameters: {percent: 145}      # the region's own clients, plus those of the failed region
stages:
  scale:
    agent: capacity
    attempt_timeout: 30s
    spec: {percent: "${percent}"}
