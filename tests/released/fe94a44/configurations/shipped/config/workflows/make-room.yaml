# Active/active: when a region fails, its clients go to the other one by themselves. This makes room for them there.
version: 1
parameters: {percent: 145}      # the region's own clients, and those that come on top
stages:
  scale:
    agent: capacity
    attempt_timeout: 30s
    spec: {percent: "${percent}"}
