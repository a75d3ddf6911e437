about: What a dial takes from a policy comes back, when its time is over or somebody says so; a service that workflows switch stays where it is dialled.
config: ../released/configurations/shipped/config/pointsman.yaml
script:
  - {at: 30s, order: "dial storefront us-east=100 1m"}
  - {at: 2m, order: "dial storefront us-east=70 eu-west=30"}
  - {at: 3m, restart: true}
  - {at: 4m, order: "undial storefront"}
  - {at: 5m, order: "undial storefront"}
  - {at: 6m, order: "undial petstore"}
  - {at: 6m, order: "dial petstore eu-west=100 1m"}
  - {at: 6m, order: "dial storefront us-east=100 100h"}
  - {at: 7m, order: "dial storefront us-east=100"}
  - {at: 8m, checks: {eu-west/service/http: "fail: status 503", us-east/service/http: "fail: status 503"}}
until: 9m
expect: |
  0s         answers  table 1: storefront = eu-west for 10s (policy failover); petstore = eu-west for 10s (not dialled yet: the policy's first choice)
  30s        order    dial storefront us-east=100 1m
  30s        answers  table 2: storefront = us-east for 10s (dialled by alice until 1970-01-01T00:01:30Z: scenario)
  30s5ms     reply    storefront is dialled: us-east 100; its policy decides again at 1970-01-01T00:01:30Z
  1m30s      released storefront: expired: scenario
  1m30s      answers  table 3: storefront = eu-west for 10s (policy failover)
  2m         order    dial storefront us-east=70 eu-west=30
  2m         answers  table 4: storefront = eu-west 30 + us-east 70 for 10s (dialled by alice: scenario)
  2m5ms      reply    storefront is dialled: eu-west 30, us-east 70; `pointsman dial storefront --release` lets its policy decide again
  3m         world    the process is killed and started again
  3m         answers  table 1001: storefront = eu-west 30 + us-east 70 for 10s (dialled by alice: scenario); petstore = eu-west for 10s (not dialled yet: the policy's first choice)
  4m         order    undial storefront
  4m         answers  table 1002: storefront = eu-west for 10s (policy failover)
  4m5ms      reply    the policy of storefront decides again; it was dialled: eu-west 30, us-east 70 by alice: scenario
  5m         order    undial storefront
  5m         refused  `storefront` is not dialled: its policy decides
  6m         order    undial petstore
  6m         refused  `petstore` is switched by workflows, so its dial cannot expire or be released. To move its clients, dial it to another region
  6m         order    dial petstore eu-west=100 1m
  6m         refused  `petstore` is switched by workflows, so its dial cannot expire or be released. To move its clients, dial it to another region
  6m         order    dial storefront us-east=100 100h
  6m         refused  `--expires` can be at most 72h, so that a forgotten order ends
  7m         order    dial storefront us-east=100
  7m         answers  table 1003: storefront = us-east for 10s (dialled by alice: scenario)
  7m5ms      reply    storefront is dialled: us-east 100; `pointsman dial storefront --release` lets its policy decide again
  8m         world    eu-west/service/http finds fail: status 503
  8m         world    us-east/service/http finds fail: status 503
  8m         answers  table 1004: storefront = us-east for 5s (dialled by alice: scenario); petstore = eu-west for 5s (not dialled yet: the policy's first choice)
  8m5s       flip     eu-west healthy -> unreachable (generation 1): eu-west/service/http: status 503
  8m5s       flip     us-east healthy -> unreachable (generation 1): us-east/service/http: status 503
  8m5s       trigger  petstore-failover holding: eu-west changed health; the workflow starts in 10s
  8m5s       answers  table 1005: storefront = eu-west + us-east for 15s (no region is fit: all_down is serve_all; the dial of alice applies again when a region is fit); petstore = eu-west for 5s (not dialled yet: the policy's first choice)
  8m15s      trigger  petstore-failover blocked: us-east is not fit to take over: unreachable
  8m23s      stalled  fra1 sees eu-west lost, and petstore-failover has not failed over: us-east is not fit to take over: unreachable. To override: pointsman workflow run petstore-failover --from eu-west --to us-east --even-if-unfit --reason 'eu-west is lost'
