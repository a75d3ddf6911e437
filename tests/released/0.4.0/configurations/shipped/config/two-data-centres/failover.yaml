# Fences the old primary, promotes a standby, and then moves the clients. It works in both directions.
version: 1
stages:
  promote: {agent: database, spec: {cluster: db, role: writer}}
  dial: {agent: dial, spec: {service: shop}}
