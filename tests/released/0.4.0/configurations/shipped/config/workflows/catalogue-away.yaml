# Takes the catalogue out of a region before planned work there. Afterwards, `pointsman dial catalogue --release` lets its
# policy decide again. A drill tests the other region with a small share of the clients.
version: 1
parameters: {service: catalogue}
stages:
  room:
    agent: capacity
    spec: {percent: 145}
  dial:
    agent: dial
    spec: {service: "${service}"}
