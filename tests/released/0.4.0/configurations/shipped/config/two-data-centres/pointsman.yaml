# Written by `pointsman init`. After a change, run `pointsman diff` and then `pointsman reload`.
version: 1
mode: act                       # observe: only report · answer: also serve DNS · act: also run workflows
reload_guard: {enforce: true, strict: true}   # refuses changes that are likely to hurt

# All sites use this file. A site has no vote on the loss of the region that it runs in.
sites:
  fra1: {region: eu-west}
  nyc1: {region: us-east}
  lon1: {mode: observe, listen: {dns: []}}   # the witness: it checks the regions and votes
store:
  etcd:                         # one member at each site, with --auto-compaction-retention=1h
    endpoints: ["https://etcd-fra1.example.com:2379", "https://etcd-nyc1.example.com:2379", "https://etcd-lon1.example.com:2379"]

listen:
  dns: ["0.0.0.0:53"]           # if a local resolver uses port 53, list this machine's addresses
  http: "127.0.0.1:8053"        # console and metrics, without a login
  serving: "0.0.0.0:8056"       # tells front proxies which region serves, without a login
dns: {missing_name: fail}       # a check fails if only its region's name has no address
zones: [{name: gtm.example.com, file: gtm.example.com.zone}]

regions:                        # a region is healthy while all of its layers pass
  eu-west:
    layers:
      service: [{http: {url: "https://shop.gtm.example.com/", connect: "192.0.2.10:443"}}]
      quorum: [db]
  us-east:
    layers:
      service: [{http: {url: "https://shop.gtm.example.com/", connect: "198.51.100.10:443"}}]
      quorum: [db]

clusters:
  db:
    postgres:
      across:
        eu-west: ["host=db1.example.com port=5432 user=pointsman sslmode=prefer"]
        us-east: ["host=db2.example.com port=5432 user=pointsman sslmode=prefer"]
      password: {file: db.password}
      monitor: {user: pointsman_monitor, password: {file: monitor.password}}   # the checks' login
      failover_after: 10s   # a primary that is cut off or stalled for longer is replaced
      hold_connection: true   # notices a dead server at once; takes one more session for each site
      silent_means: no_quorum   # a primary that neither the sites nor its standbys hear starts the failover
      crashing_writer: fail_over   # so does a primary that keeps crashing
      heartbeat: {user: pointsman_heartbeat, password: {file: heartbeat.password}}   # or cannot commit
      unreachable_writer: ask   # if the old primary cannot be fenced, a promotion waits for approval

services:
  shop:
    names: [shop.gtm.example.com]
    policy: {failover: [eu-west, us-east]}
    switched_by: workflow       # clients move only after the primary has moved
    publish: both               # in DNS, and on `listen.serving`
    answers:
      eu-west: {a: [192.0.2.10]}
      us-east: {a: [198.51.100.10]}

workflows:
  - file: failover.yaml
    scope: own
    when:
      # A failback must not delay the next failover. The other trigger's cooldown (1h) prevents repeated moves.
      - {region: eu-west, turns: [no_quorum, unreachable], for: 10s, cooldown: 0s}
      - {region: us-east, turns: [no_quorum, unreachable], for: 10s, lost_host_skips_cooldown: true}
    # The failback, in UTC. To postpone it by up to 72h, drain its target region.
    schedule: {from: us-east, to: eu-west, if_writer_of: db, at: "03:00"}
  - file: rejoin.yaml
    when:
      - {region: eu-west, returns: db, for: 10s}
      - {region: us-east, returns: db, for: 10s}

agents:                         # they run the rejoin on the database hosts
  db-eu-west_1: {url: "https://db1.example.com:8055", ca: agent.pem, token: {file: agent.token}}
  db-us-east_1: {url: "https://db2.example.com:8055", ca: agent.pem, token: {file: agent.token}}

# Add a channel, so that somebody is notified when a region fails or a workflow needs an operator:
# channels: {on-call: {slack: {url: {file: slack.url}, subscribe: health}}}

# Once operators can reach the console, add its address, so that notifications link to it:
# console_url: https://pointsman.example.com/
