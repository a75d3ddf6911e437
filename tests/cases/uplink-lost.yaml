about: Our own uplink is lost and every region falls silent together. The site takes itself for blind, holds its answers, starts nothing, and sees again by itself.
config: layers/three-sites.yaml
script:
  - {at: 61s, checks: {eu-west/reach/tcp: "silent: no answer within 2s", eu-west/service/tcp: "silent: no answer within 2s", us-east/reach/tcp: "silent: no answer within 2s", ap-south/reach/tcp: "silent: no answer within 2s"}}
  - {at: 5m, checks: {eu-west/reach/tcp: pass, eu-west/service/tcp: pass, us-east/reach/tcp: pass, ap-south/reach/tcp: pass}}
until: 7m
expect: |
  0s         answers  table 1: shop = eu-west for 10s (policy failover); ledger = eu-west for 10s (not dialled yet: the policy's first choice)
  1m1s       world    ap-south/reach/tcp finds silent: no answer within 2s
  1m1s       world    eu-west/reach/tcp finds silent: no answer within 2s
  1m1s       world    eu-west/service/tcp finds silent: no answer within 2s
  1m1s       world    us-east/reach/tcp finds silent: no answer within 2s
  1m30s      blind    eu-west, us-east, ap-south stopped responding together, and no other target responds
  5m         world    ap-south/reach/tcp finds pass
  5m         world    eu-west/reach/tcp finds pass
  5m         world    eu-west/service/tcp finds pass
  5m         world    us-east/reach/tcp finds pass
  5m18s      sighted  enough targets respond again
