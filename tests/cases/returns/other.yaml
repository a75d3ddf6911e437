version: 1
stages:
  promote-other: {agent: database, spec: {cluster: other, role: writer}}
