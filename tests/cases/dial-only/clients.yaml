version: 1
name: clients
stages:
  dial: {agent: dial, spec: {service: ledger-api}}
