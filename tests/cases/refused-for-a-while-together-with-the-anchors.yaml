about: A firewall rejects what goes to one region and to the anchors, for some minutes. Nothing of that time is counted against the region afterwards.
config: layers/anchored-voters.yaml
script:
  - {at: 61s, checks: {eu-west/reach/tcp: "fail: connection refused", self_check/tcp: "fail: connection refused", self_check/tcp-2: "fail: connection refused", self_check/tcp-3: "fail: connection refused"}, voters: {sessions/eu-west: xxx}}
  - {at: 5m, checks: {eu-west/reach/tcp: pass, self_check/tcp: pass, self_check/tcp-2: pass, self_check/tcp-3: pass}, voters: {sessions/eu-west: Lff}}
until: 7m
expect: |
  0s         answers  table 1: shop = eu-west for 10s (policy failover); ledger = eu-west for 10s (not dialled yet: the policy's first choice)
  1m1s       world    eu-west/reach/tcp finds fail: connection refused
  1m1s       world    self_check/tcp finds fail: connection refused
  1m1s       world    self_check/tcp-2 finds fail: connection refused
  1m1s       world    self_check/tcp-3 finds fail: connection refused
  1m1s       world    sessions/eu-west is xxx
  1m10s      blind    eu-west failed together with the anchors of `self_check`
  5m         world    eu-west/reach/tcp finds pass
  5m         world    self_check/tcp finds pass
  5m         world    self_check/tcp-2 finds pass
  5m         world    self_check/tcp-3 finds pass
  5m         world    sessions/eu-west is Lff
  5m8s       sighted  enough targets respond again
