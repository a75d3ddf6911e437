version: 1
name: move
stages:
  promote: {agent: database, spec: {cluster: db, role: writer}}
  dial: {agent: dial, spec: {service: shop}}
  announce: {agent: notify, spec: {channel: on-call, message: moved}}
