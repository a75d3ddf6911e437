version: 1
stages:
  promote: {agent: database, spec: {cluster: ledger-db, role: writer}}
  dial: {agent: dial, spec: {service: ledger}}
