# Fails over a group of microservices and their database, in waves. The database moves first. Once every service
# responds in the new region, all of them are switched together.
version: 1
defaults: {attempt_timeout: 20s}
stages:
  room:
    agent: capacity
    wave: 1
    on_failure: continue        # too little capacity is better than none
    timeout: 2m
  orders-db:
    agent: database
    wave: 1
    attempt_timeout: 90s
    spec: {cluster: orders-db, role: writer}
  cart-answers:
    agent: http
    wave: 2
    timeout: 5m
    spec: {url: "https://cart.${activate}.example.com/healthz?deep=1", method: GET}
  checkout-answers:
    agent: http
    wave: 2
    timeout: 5m
    spec: {url: "https://checkout.${activate}.example.com/healthz?deep=1", method: GET}
  dial:
    agent: dial
    wave: 3
    spec: {services: [cart, checkout]}
