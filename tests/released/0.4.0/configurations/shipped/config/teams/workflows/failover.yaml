version: 1
parameters: {service: "", database: ""}
stages:
  promote: {agent: database, spec: {cluster: "${database}", role: writer}}
  dial: {agent: dial, spec: {service: "${service}"}}
