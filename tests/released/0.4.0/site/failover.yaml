version: 1
stages:
  promote: {agent: database, spec: {cluster: db, role: writer}}
  dial: {agent: dial, spec: {service: shop}}
