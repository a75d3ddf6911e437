# Every key of a workflow file, with its meaning, unit, default and range.
# config/reference.yaml uses this file. To start a workflow, copy petstore-failover.yaml.
#
# There are two forms. With `version: 1`, as here, all keys below are allowed. Without it, the file has only
# `stages`, and each stage only `agent` and `spec`. The stages then run in file order with default limits, and
# a failure aborts the execution:
#
#     stages:
#       promote: {agent: database, spec: {cluster: petstore-db, role: writer}}
#       dial: {agent: dial, spec: {service: petstore}}
#
# In both forms, `stages` maps names to stages, or is a list of stages that each have a `name`. Order matters,
# so use a list if your formatter sorts keys. At most 64 stages.
#
# durations   with a unit; time limits (timeout … max_interval) are 100ms to 168h
# regions, clusters and services   by their name in the configuration, or by one of its `aliases`
# secrets     {file: PATH} (from this file's directory), {env: NAME} or {credential: NAME}, in `headers`,
#             `env` and `route53`. Credentials elsewhere are rejected, because specs are journaled
# ${…}        in URLs, headers, bodies, arguments, `env`, messages, queries and capacity hook data:
#             ${activate} (target region), ${deactivate} (source region), ${execution}, ${stage},
#             ${workflow}. Parameters can appear anywhere in a stage

version: 1                      # format version, always 1; omit it for the short form above
name: reference                 # up to 63 letters, digits, `-`, `_`, `.`; default: the file name without
                                # .yaml
description: Shows every key.   # for display; default: none
timeout: 2h                     # a longer execution waits for an operator; default: the sum of the stage
                                # timeouts

parameters:                     # parameters with their defaults: text, numbers or booleans
  percent: 100                  # override for one run with `pointsman workflow run … --set percent=50`, or
                                # for all runs with `parameters` in the configuration
  queue:                        # the long form, for text
    default: jobs/all           # required
    pattern: "[a-z/]+"          # required; a regular expression that any other value must match as a whole

defaults:                       # defaults for all stages
  timeout: 10m                  # from a stage's first attempt to its end; default: 10m
  attempt_timeout: 1m           # for one attempt; default: 2m
  retry:                        # each key is inherited separately
    max_attempts: 5             # including the first attempt; default: 5; 1 to 100
    initial_interval: 1s        # wait after the first attempt; default: 1s
    multiplier: 2.0             # factor by which each wait grows; default: 2.0; 1 to 100
    max_interval: 30s           # longest wait; default: 30s; not below initial_interval
    jitter: full                # full (default): a random time between zero and the wait · none
  on_failure: pause             # pause (default): wait until an operator retries, skips or cancels · abort ·
                                # continue: run the remaining stages, and end with an exception · rollback:
                                # undo the stages' changes in reverse order, but pause if a database may
                                # already have another primary

stages:                         # required; by name, or a list of stages that each have a `name`
  tell:
    description: The key above is the stage's name.   # for display; default: none
    # notify: sends a message. Its on_failure is `continue` by default, so that it never stops a failover.
    agent: notify               # required; approval, capacity, database, dial, exec, http, notify, update
                                # or wait
    needs: []                   # stages that must be settled first; default: the one before; []: none
    spec:                       # the settings, which differ by agent
      channel: on-call          # required; one of the configuration's `channels`
      message: "${execution}: moving from ${deactivate} to ${activate}"    # required
  sure:
    # approval: notifies all channels and waits for `pointsman workflow approve`. Without a decision within
    # `timeout`, the stage fails and `on_failure` applies.
    agent: approval
    needs: []
    timeout: 30m
    spec:
      question: "Give up ${deactivate}?"     # required
      persons: 2                # number of different users who must approve; default: 1; 1 to 10
  prescale:
    # capacity: adds capacity. In a region with `kubernetes`, it scales workloads up and waits until the pods
    # are available. Otherwise it POSTs {region, percent, capacity, extra} to a hook. 2xx means done, except
    # that after 202 the hook is polled with GET until it returns 200.
    agent: capacity
    needs: []
    timeout: 2m                 # as under `defaults`, in any stage
    attempt_timeout: 20s        # as under `defaults`; limited by `timeout`
    retry: {max_attempts: 4}    # as under `defaults`; each key is inherited separately
    on_failure: continue        # as under `defaults`
    spec:
      region: us-east           # default: the target region
      percent: ${percent}       # of its normal capacity; default: 100; 1 to 1000, or `forecast`: what the
                                # expected load needs (docs/how-to/steer-by-load.md), or `previous`: undo
                                # earlier stages in Kubernetes, by default in the source region
      hook:                     # default: the region's `capacity_hook` or `kubernetes`
        url: "https://scale.example.com/${activate}"  # required; http or https
        headers: {authorization: {file: ../secrets/scale}}      # texts or secrets; default: none
      namespace: petstore       # all other keys are passed to the hook under `extra`; Kubernetes uses
                                # `namespace` and `replicas`
  freeze:
    # exec: runs a program without a shell, in a minimal environment. Exit status 0: done; 75: not done,
    # retry; 78: not done, do not retry; others: unknown, and `observe` decides.
    agent: exec
    needs: []
    runs_on: "in-${deactivate}" # the remote agent that runs the stage, one of the configuration's `agents`;
                                # not for approval and dial; default: the daemon
    when:                       # the stage is skipped unless all conditions match; in a list, one entry must
                                # match; default: always run
      from: [eu-west]           # the source region
      to: [us-east]             # the target region
      health: [healthy, degraded]            # the source region's health when the execution begins
      parameters: {percent: 100}             # parameter values
    on_failure: rollback        # as under `defaults`
    rollback:                   # the action that undoes this stage; `dial` and `update` need none;
                                # default: none
      agent: exec               # required; capacity, exec, http, notify, update or wait
      spec: {command: [/usr/libexec/petstore/thaw, "${deactivate}"], idempotent: true}
    spec:
      command: [/usr/libexec/petstore/freeze, "${deactivate}"]  # required; at most 256 arguments
      env: {REASON: "${execution}", API_KEY: {credential: petstore}}     # texts or secrets; default: none
      observe: [/usr/libexec/petstore/is-frozen, "${deactivate}"]        # tests whether the command took
                                # effect (0: yes, 1: no); default: an operator is asked, unless the stage is
                                # idempotent
      idempotent: false         # safe to repeat; default: false
  stop-jobs:
    # http: sends a request with Idempotency-Key and Fence-Token headers. 408, 425, 429 and 503: retry; 3xx,
    # other 4xx, 501 and 505: do not retry; no response, other 2xx and 5xx: unknown, and `observe` decides.
    agent: http
    wave: 1                     # stages of one wave run in parallel, after the previous wave and their
                                # `needs` (by default the last stage above without a wave); the next stage
                                # below waits for all of them; default: none
    spec:
      url: "https://example.com/${queue}/${deactivate}/stop"    # required; http or https
      method: POST              # GET, HEAD, PUT, POST, PATCH or DELETE; default: POST
      body: '{"by": "${workflow}/${stage}"}'          # default: none; not with GET or HEAD
      headers: {content-type: application/json}       # texts or secrets; default: none
      expect: [200-202, 204]    # codes and ranges that mean done; default: [200-299]
      observe:                  # a GET that tests whether the request took effect; default: as with exec
        url: "https://jobs.example.com/${deactivate}/stopped"   # required; gets the same headers
        applied: 200            # status that means yes; default: 200; 100 to 599
        not_applied: 404        # status that means no; default: 404; another means: unknown
      idempotent: false         # safe to repeat; default: true for GET, HEAD, PUT and DELETE
  settle:
    # wait: waits for a duration or a condition. It has one attempt, limited by `timeout`.
    agent: wait
    needs: [freeze, stop-jobs]
    spec:
      for: 5s                   # the duration; use either this or `until`
      while:                    # a condition as under `until`; the stage fails if it stops holding
        tcp: {address: "us.example.com:443"}   # the condition holds while the address accepts connections
  promote:
    # database: moves the primary role of a PostgreSQL, MySQL, MariaDB or Redis cluster with `across`.
    agent: database
    needs: [settle]
    on_failure: pause           # not `continue`, because later stages need a primary
    spec:
      cluster: petstore-db      # required; an alias with a region also sets `region`
      role: writer              # required; primary: fence all other servers and promote (default region: the
                                # target) · reader: fence the region's server (default region: the source) ·
                                # bootstrap: restart a Galera cluster's primary component after quorum loss ·
                                # standby: see `rejoin` below
  elsewhere:
    # update: writes the target region's records to a zone on another server. A TXT record, `_pointsman`,
    # blocks late calls. This stage uses a signed dynamic update (RFC 2136).
    agent: update
    needs: [promote]
    spec:
      server: 192.0.2.53        # the address of the zone's primary server; port 53 by default
      key: acme.example.org     # one of the configuration's `keys`
      zone: example.org         # required
      records:                  # required; by region; replaces all records of each name and type
        eu-west: ["www 60 A 192.0.2.10"]     # as in a zone file; default TTL: 60
        us-east: ["www 60 A 198.51.100.10"]
  at-amazon:
    # The same with Amazon Route 53, where a change takes up to a minute to reach all name servers.
    agent: update
    needs: [promote]
    spec:
      route53:                  # instead of `server` and `key`
        hosted_zone: Z0123456789ABCDEFGHIJ   # required; its id
        access_key_id: {credential: aws-id}  # secrets; use this key and the next, or `credentials`
        secret_access_key: {credential: aws-key}
        session_token: {credential: aws-session}      # of a temporary key; default: none
        endpoint: https://route53.example.com         # of the API; default: https://route53.amazonaws.com
        weights:                # by region: weights (0 to 255) of existing weighted record sets, by name and
                                # `SetIdentifier`; other sets are not changed
          eu-west: {shop: {blue: 100, green: 0}}
          us-east: {shop: {blue: 0, green: 100}}
      zone: example.com
      records: {}               # as above; optional with `weights`
  at-amazon-too:
    agent: update
    needs: [promote]
    spec:
      route53:
        hosted_zone: Z0123456789ABCDEFGHIJ
        credentials: {file: ../secrets/aws}  # a file like ~/.aws/credentials, instead of the three secrets
        profile: dns            # its section; default: default
      zone: example.com
      records: {eu-west: ["www A 192.0.2.10"], us-east: ["www A 198.51.100.10"]}
  answers:
    agent: wait
    needs: [promote]
    timeout: 5m
    spec:
      until:                    # `http`, `tcp` or `prometheus`
        http:
          url: "https://us.example.com/healthz"       # required; GET
          status: [200]         # codes and ranges that pass; default: [200-299]
      interval: 2s              # between two tries, with `until` and `while`; default: 2s; 100ms to 1h
      consecutive: 3            # consecutive successes for `until` (default: 1), or failures for `while`
                                # (default: 3); 1 to 1000
  listens:
    agent: wait
    needs: [promote]
    timeout: 5m
    spec:
      until:
        tcp:
          address: "us.example.com:5432"     # required; host:port that must accept a connection
  dial:
    # dial: sets the shares of a service's traffic in the routing table.
    agent: dial
    needs: [prescale, answers, listens]
    verify:                     # a condition as in a `wait` stage, which must hold before dependent stages
                                # start; default: none
      until: {http: {url: "https://petstore.example.com/healthz"}}
    spec:
      service: petstore         # needs `switched_by: workflow` if the workflow moves a database
      region: us-east           # gets all traffic; default: the target region
      steps:                    # moves clients gradually, unless the source region is lost; default: all at
                                # once
        percent: [5, 50]        # the final step to 100 is added automatically
        wait:                   # required; runs after each step, with the `spec` of a `wait` stage. If it
                                # fails, clients move back, unless `on_failure` says otherwise
          for: 5m
          while:
            prometheus:         # the condition holds while the query returns a result
              url: "http://prometheus.example.com:9090"
              query: "shop:errors:rate5m < 0.01"
  dial-catalogue:
    agent: dial
    needs: [dial]
    spec:
      endpoint: catalogue       # the same as `service`; one of them is required
      shares: {us-east: 100, eu-west: 0}     # instead of `region`: percentages that total 100; omitted
                                # regions get 0
  dial-group:
    agent: dial
    needs: [dial-catalogue]
    spec:
      services: [petstore, catalogue]        # instead of `service`: all of them move atomically
  demote:
    agent: database
    needs: [promote]
    spec:
      cluster: petstore-db
      role: reader
      region: eu-west           # a named region fixes the workflow's direction; omit it for both directions
  rejoin:
    agent: database
    needs: [demote]
    runs_on: "in-${deactivate}" # required: an agent with `--database`, whose file names the server;
                                # a final `*` names all agents whose names start with the rest.
                                # Redis needs none, and rejoins all servers of the target region
    spec:
      cluster: invoices-db      # PostgreSQL, MySQL, MariaDB, Redis or Valkey
      role: standby             # make that server follow the primary: repoint, rewind or copy
      lost_commits: ask         # commits that the primary lacks are always saved; ask (default): wait for
                                # approval first · save: continue without approval
  complain:
    agent: notify
    needs: [demote]
    when: {failed: [prescale, stop-jobs]}    # runs if one of these stages, or its `verify`, failed
    spec: {channel: on-call, message: "${execution}: there may be too little room in ${activate}"}

finally:                        # stages that run last, even after a failure or `cancel`; their on_failure is
                                # `continue` by default; not approval, database or dial
  tidy:
    agent: exec
    spec: {command: [/usr/libexec/petstore/tidy], idempotent: true}
  report:
    agent: notify
    needs: []
    when: {ended: [failed, cancelled]}       # how the execution ends: succeeded, failed or cancelled
    spec: {channel: on-call, message: "${execution} did not move petstore"}
