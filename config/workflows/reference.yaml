# Every key of a workflow file: what it means, its unit, what holds without it, its limits.
# config/reference.yaml names this file; petstore-failover.yaml is the one to copy.
#
# There are two forms. With `version: 1`, as here, every key below may be used. Without it, a file holds
# `stages:` alone and each stage `agent` and `spec` alone: they run one after the other, in the file's
# order, every limit is the default's, and a failure aborts:
#
#     stages:
#       promote: {agent: database, spec: {cluster: petstore-db, role: writer}}
#       dial: {agent: dial, spec: {service: petstore}}
#
# In both, `stages` is a mapping from names to stages, or a list of stages that each have a `name`. The
# order counts either way; formatters that sort keys leave a list alone. At most 64 stages.
#
# durations   with a unit; time limits (timeout … max_interval) are 100ms to 168h
# regions, clusters and services   by their name in the configuration, or by one of its `aliases`
# secrets     {file: PATH} (from this file's directory), {env: NAME} or {credential: NAME}, in `headers`,
#             `env` and `route53`. What looks like a credential anywhere else is refused: specs are journaled
# ${…}        in URLs, headers, bodies, arguments, `env`, messages, queries, and what a capacity hook
#             gets: ${activate} and ${deactivate} the two regions, ${execution}, ${stage}, ${workflow}.
#             Parameters may stand anywhere in a stage

version: 1                      # of this format, always 1; left out: the short form above
name: reference                 # up to 63 letters, digits, `-`, `_`, `.`; default: the file's, without .yaml
description: Shows every key.   # for people; default: none
timeout: 2h                     # a longer execution waits for an operator; default: the sum of its stages'

parameters:                     # values that a start can change, with their defaults: texts, numbers or
  percent: 100                  # booleans. For one run: `pointsman workflow run … --set percent=50`; for all:
                                # `parameters` in the configuration
  queue:                        # the long form, for a text
    default: jobs/all           # required
    pattern: "[a-z/]+"          # required; a regular expression that any other value must match as a whole

defaults:                       # for every stage that does not say otherwise
  timeout: 10m                  # from a stage's first attempt to its end; default: 10m
  attempt_timeout: 1m           # for one attempt; default: 2m
  retry:                        # each key by itself
    max_attempts: 5             # the first one counts; default: 5; 1 to 100
    initial_interval: 1s        # wait after the first attempt; default: 1s
    multiplier: 2.0             # each wait is so many times the one before; default: 2.0; 1 to 100
    max_interval: 30s           # but no longer than this; default: 30s; not below initial_interval
    jitter: full                # full (default: anything from nothing to the wait) or none
  on_failure: pause             # pause (default: an operator retries, skips or cancels), abort, continue
                                # (as if it had succeeded; the execution ends with an exception), or rollback:
                                # what the stages have changed is undone, the last change first; once a
                                # database may have another writer, the same as pause

stages:
  tell:
    description: The key above is the stage's name.   # for people; default: none
    # notify: sends a message. Its on_failure is `continue` by default, so that it never stops a failover.
    agent: notify               # required; approval, capacity, database, dial, exec, http, notify, update
                                # or wait
    needs: []                   # stages that must be settled first; default: the one before; []: none
    spec:                       # settings of the agent; each has its own
      channel: on-call          # required; one of the configuration's `channels`
      message: "${execution}: moving from ${deactivate} to ${activate}"    # required
  sure:
    # approval: waits until people have approved it (`pointsman workflow approve`). All channels are told. If
    # nobody has decided when its `timeout` is over, the stage has failed; its `on_failure` says what then.
    agent: approval
    needs: []
    timeout: 30m
    spec:
      question: "Give up ${deactivate}?"     # required
      persons: 2                # so many different ones must approve; default: 1; 1 to 10
  prescale:
    # capacity: adds capacity. In a region with `kubernetes` it gives workloads more pods and waits until they
    # are available. Elsewhere it sends a hook POST {region, percent, capacity, extra}; 2xx: done; 202: asked
    # again with GET until 200.
    agent: capacity
    needs: []
    timeout: 2m                 # as under `defaults`, in any stage
    attempt_timeout: 20s        # as under `defaults`; longer than `timeout` is cut short
    retry: {max_attempts: 4}    # as under `defaults`, each key by itself
    on_failure: continue        # as under `defaults`
    spec:
      region: us-east           # where; default: the region that is moved to
      percent: ${percent}       # of its normal capacity; default: 100; 1 to 1000
      hook:                     # whom to ask; default: the region's `capacity_hook` or `kubernetes`
        url: "https://scale.example.com/${activate}"  # required; http or https
        headers: {authorization: {file: ../secrets/scale}}      # texts or secrets; default: none
      namespace: petstore       # any other key is passed on to the hook as it is, under `extra`; Kubernetes
                                # takes `namespace` and `replicas`
  freeze:
    # exec: runs a program, without a shell, in an environment of its own. Exit status 0: done; 75: not
    # done, again; 78: not done, never again; anything else: unknown, and looked at with `observe`.
    agent: exec
    needs: []
    runs_on: "in-${deactivate}" # the agent on another machine that carries it out, one of the configuration's
                                # `agents`; not for approval and dial; default: the daemon itself
    when:                       # the stage is skipped unless all of this holds; default: always needed. Of a
                                # list, one is enough
      from: [eu-west]           # the region that is left
      to: [us-east]             # the region that is moved to
      health: [healthy, degraded]            # of the region that is left, when the execution begins
      parameters: {percent: 100}             # their values
    on_failure: rollback        # as under `defaults`
    rollback:                   # what undoes this stage; `dial` and `update` need none. Default: nothing does
      agent: exec               # required; capacity, exec, http, notify, update or wait
      spec: {command: [/usr/libexec/petstore/thaw, "${deactivate}"], idempotent: true}
    spec:
      command: [/usr/libexec/petstore/freeze, "${deactivate}"]  # required; at most 256 arguments
      env: {REASON: "${execution}", API_KEY: {credential: petstore}}     # texts or secrets; default: none
      observe: [/usr/libexec/petstore/is-frozen, "${deactivate}"]        # has it happened? 0: yes, 1: no;
                                # default: an operator is asked, unless it is idempotent
      idempotent: false         # to do it twice does no harm; default: false
  stop-jobs:
    # http: sends a request, with an Idempotency-Key and a Fence-Token. 408, 425, 429 and 503: again; 3xx,
    # other 4xx, 501 and 505: never again; no answer, other 2xx and 5xx: unknown, looked at with `observe`.
    agent: http
    wave: 1                     # stages of one wave run side by side, once the wave before is settled, and
                                # their `needs`, by default the last stage above that has no wave; the stage
                                # below them waits for all of them; default: none
    spec:
      url: "https://example.com/${queue}/${deactivate}/stop"    # required; http or https
      method: POST              # GET, HEAD, PUT, POST, PATCH or DELETE; default: POST
      body: '{"by": "${workflow}/${stage}"}'          # default: none; not with GET or HEAD
      headers: {content-type: application/json}       # texts or secrets; default: none
      expect: [200-202, 204]    # codes and ranges that mean done; default: [200-299]
      observe:                  # a GET that shows whether it has happened; default: as with exec
        url: "https://jobs.example.com/${deactivate}/stopped"   # required; gets the same headers
        applied: 200            # status that means yes; default: 200; 100 to 599
        not_applied: 404        # status that means no; default: 404; another means: unknown
      idempotent: false         # to do it twice does no harm; default: true for GET, HEAD, PUT and DELETE
  settle:
    # wait: for a time, or until something is so. Its one attempt lasts as long as its `timeout`.
    agent: wait
    needs: [freeze, stop-jobs]
    spec:
      for: 5s                   # this long; either this or `until`
      while:                    # what must stay so all the time, as under `until`, or the stage has failed;
        tcp: {address: "us.example.com:443"}     # default: nothing
  promote:
    # database: moves the writer role of a PostgreSQL cluster whose members lie `across` regions.
    agent: database
    needs: [settle]
    on_failure: pause           # anything but `continue`: the rest cannot go on without a writer
    spec:
      cluster: petstore-db      # required; an alias with a region also says which side
      role: writer              # required; writer: fence every other node, promote · reader: fence this one ·
                                # bootstrap: found a Galera cluster anew that has lost its quorum
                                # Its region by default: the one moved to, for a reader the one left
  elsewhere:
    # update: gives a zone that is served elsewhere the records of the region that is moved to. A TXT record,
    # `_pointsman` in that zone, keeps late calls from changing anything. Here by a signed dynamic update
    # (RFC 2136):
    agent: update
    needs: [promote]
    spec:
      server: 192.0.2.53        # the address of the zone's primary server; port 53 by default
      key: acme.example.org     # one of the configuration's `keys`
      zone: example.org         # required
      records:                  # required; by region. Each name and type has these records and no others
        eu-west: ["www 60 A 192.0.2.10"]     # as in a zone file; default TTL: 60
        us-east: ["www 60 A 198.51.100.10"]
  at-amazon:
    # The same in Amazon Route 53, which takes up to a minute until all its name servers have it.
    agent: update
    needs: [promote]
    spec:
      route53:                  # instead of `server` and `key`
        hosted_zone: Z0123456789ABCDEFGHIJ   # required; its id
        access_key_id: {credential: aws-id}  # secrets; this and the next one, or `credentials`
        secret_access_key: {credential: aws-key}
        session_token: {credential: aws-session}      # of a temporary key; default: none
        endpoint: https://route53.example.com         # of the API; default: https://route53.amazonaws.com
        weights:                # by region: 0 to 255 for weighted record sets that exist, by their name and
          eu-west: {shop: {blue: 100, green: 0}}      # `SetIdentifier`; what is not named stays as it is
          us-east: {shop: {blue: 0, green: 100}}
      zone: example.com
      records: {}               # as above; may be left out beside `weights`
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
          status: [200]         # codes and ranges that will do; default: [200-299]
      interval: 2s              # between two tries, with `until` and `while`; default: 2s; 100ms to 1h
      consecutive: 3            # so many successes in a row with `until`, default: 1; with `while` so many
                                # failures in a row, default: 3; 1 to 1000
  listens:
    agent: wait
    needs: [promote]
    timeout: 5m
    spec:
      until:
        tcp:
          address: "us.example.com:5432"     # required; host:port that takes a connection
  dial:
    # dial: sets the shares of a service's traffic in the routing table.
    agent: dial
    needs: [prescale, answers, listens]
    verify:                     # what must hold afterwards, as in a `wait` stage, before anything begins that
                                # needs this stage; default: nothing
      until: {http: {url: "https://petstore.example.com/healthz"}}
    spec:
      service: petstore         # which one; `switched_by: workflow` if the workflow moves a database
      region: us-east           # gets everything; default: the region that is moved to
      steps:                    # clients move in parts; a region that is lost is left at once all the same.
        percent: [5, 50]        # Default: all at once. The last step, to 100, comes by itself
        wait:                   # required; after each part, as the `spec` of a `wait` stage. If it fails, the
          for: 5m               # clients go back, unless `on_failure` says otherwise
          while:
            prometheus:         # a query that has a result while all is well
              url: "http://prometheus.example.com:9090"
              query: "shop:errors:rate5m < 0.01"
  dial-catalogue:
    agent: dial
    needs: [dial]
    spec:
      endpoint: catalogue       # the same as `service`; one of them is required
      shares: {us-east: 100, eu-west: 0}     # percent, 100 together, none where left out; instead of `region`
  dial-group:
    agent: dial
    needs: [dial-catalogue]
    spec:
      services: [petstore, catalogue]        # instead of `service`: all move in the same moment, or none
  demote:
    agent: database
    needs: [promote]
    spec:
      cluster: petstore-db
      role: reader
      region: eu-west           # a region by name, in any agent, fixes the direction; without: both ways
  complain:
    agent: notify
    needs: [demote]
    when: {failed: [prescale, stop-jobs]}    # one of these, or its `verify`, has failed, and the rest went on
    spec: {channel: on-call, message: "${execution}: there may be too little room in ${activate}"}

finally:                        # stages that run when all others are over, also after a failure or `cancel`.
                                # Their on_failure is `continue` by default. Not approval, database or dial
  tidy:
    agent: exec
    spec: {command: [/usr/libexec/petstore/tidy], idempotent: true}
  report:
    agent: notify
    needs: []
    when: {ended: [failed, cancelled]}       # how the execution ends: succeeded, failed or cancelled
    spec: {channel: on-call, message: "${execution} did not move petstore"}
