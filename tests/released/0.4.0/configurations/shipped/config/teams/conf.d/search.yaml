channels:
  search:
    slack:
      url:
        credential: search-slack

services:
  search:
    names: [search.gtm.example.com]
    policy:
      failover: [fra, ams]
    answers:
      fra: 192.0.2.31
      ams: 198.51.100.31
    layers:
      fra:
        service:
          - tcp: 192.0.2.31:443
      ams:
        service:
          - tcp: 198.51.100.31:443
