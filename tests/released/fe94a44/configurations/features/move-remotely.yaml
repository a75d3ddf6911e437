version: 1
stages:
  promote: {agent: database, runs_on: "in-${activate}", spec: {cluster: db, role: writer}}
  dial: {agent: dial, spec: {service: shop}}
  publish:
    agent: update
    spec:
      server: 192.0.2.53
      key: acme
      zone: example.org
      records: {fra: ["www 60 A 192.0.2.1"], ams: ["www 60 A 192.0.2.2"]}
