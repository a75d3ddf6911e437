# Every key of the configuration: what it means, its unit, what holds without it, its limits.
# To look things up in, not to start from; config/pointsman.yaml is the one to copy.
#
# Only `version`, `mode`, `site` and `listen` are required at the top. An unknown key is a mistake.
# durations   always with a unit: 250ms, 30s, 1m30s, 2h, 72h, 14d (24h each)
# paths       relative ones start from the directory of this file
# names       of sites, regions, clusters, services, channels: up to 63 letters, digits, `-`, `_`, `.`
# secrets     never written out, read each time they are used, one of
#               {file: PATH}        a file; one line break at its end does not count
#               {env: NAME}         an environment variable of the daemon
#               {credential: NAME}  a systemd credential (LoadCredential=)

version: 1                      # required; of this format, always 1
mode: act                       # required; observe: check and report · answer: DNS too · act: workflows too

site:                           # required; the place where this daemon runs
  name: fra1                    # required, or `--site fra1`, or POINTSMAN_SITE=fra1; the same in logs,
                                # metrics and the journal
  location:                     # shown to people only; default: none
    latitude: 50.11             # degrees, -90 to 90, north is positive
    longitude: 8.68             # degrees, -180 to 180, east is positive
  probes_max: 8192              # probes under way at once; the others wait, and failures are found later;
                                # `check` warns if that can happen; default: 8192; 1 to 100000
sites: [fra1]                   # every site that shares this file, this one too; default: this one alone.
                                # A mapping says what differs at each, in place of what the file says for all:
                                #   fra1: {region: eu-west, listen: {http: "192.0.2.1:8053"}}
                                #   nyc1:
                                # `region` is where a site lies: it has no say in the loss of that region

# With several sites: how many of them must see a region lost before a workflow starts for it.
#
# evidence:
#   sites: 2                    # default: more than half of all; 2 to all

listen:                         # required; where to serve
  dns: ["127.0.0.1:5353", "[::1]:5353"]      # required; address:port, each for both UDP and TCP
  tls: []                       # DNS over TLS (RFC 7858), on TCP; needs `tls:` below; default: none. As in
                                # tls: ["0.0.0.0:853", "[::]:853"]
  https: []                     # DNS over HTTPS (RFC 8484), HTTP/2 at /dns-query, as in ["0.0.0.0:443"]
  quic: []                      # DNS over QUIC (RFC 9250), on UDP, as in ["0.0.0.0:853"]
  proxy:                        # TCP behind load balancers, which name the client that they pass on (PROXY
    - address: "127.0.0.1:5354" # protocol, version 2: haproxy `send-proxy-v2`, dnsdist `useProxyProtocol`
                                # with `tcpOnly`); default: none
      from: ["127.0.0.1/32"]    # required; the balancers; other connections are closed
      carries: dns              # what follows: dns (over TCP), tls or https; default: dns
  http: "127.0.0.1:8053"        # address:port of status, /metrics, /healthz, /readyz, and where targets
                                # report themselves with a token; in clear text; default: no HTTP
  control: ../state/control.sock             # Unix socket that takes orders; default: control.sock in
                                # $RUNTIME_DIRECTORY, without that one beside this file

# The certificate for `listen:` tls, https and quic; required by these. Renewed files are taken into use
# within seconds, if they are sound.
#
# tls:
#   certificate: /etc/pointsman/server.pem     # required; PEM, the server's own certificate first
#   key: /etc/pointsman/server.key             # required; PEM; the daemon must be able to read it, others not

dns:                            # limits of the DNS side
  udp_threads: 2                # threads that answer UDP; default: one per processor; 1 to 256.
                                # Replies due to one client's socket together leave as one and arrive apart: a
                                # capture on this machine shows one datagram (UDP segmentation offload)
  tcp_connections_max: 1000     # TCP connections at once, and as many over TLS, HTTPS and QUIC together; one
                                # more closes the one that was idle for longest; default: 1000; 1 to 100000
  tcp_connections_per_client_max: 20         # at once from one IPv4 address or IPv6 /64, one more is refused;
                                # default: 20; 1 to 100000
  tcp_idle: 10s                 # an idle connection is closed after this long; default: 10s
  open_after: 10s               # DNS is served after this at the latest, checked or not; default: 10s
  # The rest of `dns` may change while the daemon runs.
  resolvers: ["127.0.0.1:53"]   # asked for alias targets and DS records, one after the other; at most 3;
                                # without a port: 53; default: those of /etc/resolv.conf
  nsid: fra1                    # given to queries that ask for it (RFC 5001); default: not given
  chaos:                        # TXT records of the class CHAOS (RFC 4892); what is left out is REFUSED
    id: fra1                    # id.server and hostname.bind
    version: pointsman          # version.server and version.bind
  cookies:                      # RFC 7873 and 9018: a client that returns ours did not forge its address
    handling: offer             # offer: give one to clients that send theirs, and do not rate-limit those
                                # that return it · require: without one, a query over UDP gets BADCOOKIE, or
                                # a truncated reply · off: for an address shared with servers
                                # that do not have our secret; default: offer
    secrets:                    # 32 hexadecimal digits each (openssl rand -hex 16), the same at all sites
                                # of an anycast address; the first makes cookies, all are honoured, so
                                # that one can be replaced by the next; up to 3; read again on reload;
                                # default: a random one, anew at each start
      - file: secrets/cookie
      - env: POINTSMAN_COOKIE_BEFORE
  unverified_udp_max: 1232      # longer answers send clients without a good cookie from UDP to TCP;
                                # default: 1232, what UDP carries here at most; 512 to 1232
  rate_limit:                   # limits answers that are alike over UDP; default: no limit
    responses_per_second: 200   # required; of one kind, about one name, to one network; 1 to 1000000
    all_per_second: 2000        # of all answers together, to one network; default: ten times the above
    slip: 2                     # one in so many of the replies withheld is sent truncated instead, so that a
                                # real client can retry over TCP; default: 2; 0 (never) to 100
    window: 15s                 # a network stays limited at most this long after it stops asking too much;
                                # default: 15s
    ipv4_prefix: 24             # bits of an IPv4 address that make a network; default: 24; 8 to 32
    ipv6_prefix: 56             # the same for IPv6; default: 56; 16 to 128
    exempt: ["192.0.2.0/24"]    # networks without limit; default: none
  dnstap:                       # copies of answers for a dnstap receiver; default: none
    socket: /run/dnstap.sock    # required; the receiver's Unix socket
    one_in: 100                 # one answer in so many is copied; default: 1; 1 to 1000000
  signatures_per_second: 10000  # per thread, for names that do not exist or match a wildcard; clients with
                                # further questions are sent to TCP; default: 10000; 1 to 1000000

zones:                          # zone files (RFC 1035) for all that health does not change; default: none
  - name: gtm.example.com       # required; the apex
    file: zones/gtm.example.com.zone         # required; at most 1 GiB, each line at most 1 MiB
    views:                      # other records for clients in some networks; default: none. The first counts
                                # whose label the client's network has in a list under `geo.networks`
      office: zones/gtm.example.com.office.zone  # only the record sets that differ, and no SOA record
    dnssec:                     # signed, with all that follows by default: `dnssec: {}`; default: not signed
      algorithm: ecdsap256sha256             # of keys: ecdsap256sha256 (default) or ed25519
      keys: ksk_zsk             # csk: one key that does all (default); ksk_zsk: one for keys, one for data
      directory: ../state/keys/gtm.example.com   # key files; default: keys/ZONE where the store is. One site
                                # makes them when it starts; of several none does: `pointsman keys generate`
                                # does at one, and all need its files (`store: etcd: secret` sees to that)
      lifetime:                 # a key's successor is made in time; default: never, but 90d for a zsk
        ksk: 730d               # also of a csk; the parent must then point at the new one
        zsk: 90d
      signature:
        validity: 14d           # from now to the end of a new signature; default: 14d; 10s to 366d
        refresh: 5d             # made anew with less than this left; default: 5/14 of `validity`; 1/20 to 3/4
      dnskey_ttl: 1h            # TTL of DNSKEY, CDS and CDNSKEY; default: 1h; 1s to 30d, as all of these
      max_ttl: 1d               # no TTL in the zone is longer, else it is a mistake; nor was any in the
                                # last days before the zone was signed; default: 1d
      propagation: 5m           # until every server of the zone has a change; default: 5m
      safety: 1h                # added to each wait of a rollover; default: 1h
      parent:
        servers: ["192.0.2.53", "192.0.2.54:53"]   # of the parent zone, all of them: asked for our DS. When
                                # all have it, a rollover goes on by itself. Otherwise an operator says
                                # `pointsman keys ds-seen`, and DS and keys are only compared: by default
                                # through `dns.resolvers`, not at all with `servers: []`
        ds_ttl: 1d              # TTL of that DS; default: 1d
        propagation: 1h         # until all of the parent's servers have a change; default: 1h
        every: 1h               # how often they are asked; default: 1h; 1s to 24h
  - name: example.net           # one that secondary servers fetch
    file: zones/example.net.zone
    follow: true                # a changed file, or one that it includes, is taken over by itself, as
                                # `pointsman reload --zone` does; default: false
    serial: increment           # keep: the one in the file, until the zone accepts a dynamic update (default;
                                # the only one for a signed zone) ·
                                # increment: counted in the store, one more for each change · unixtime: the
                                # time of the change. A file's serial that is ahead is taken; the first is
                                # one above the file's, which others may have already
    primary: fra1               # the site that counts, and hands the zone out; required with several sites,
                                # unless the serial is the file's, or the sites share a store: then all hand
                                # the zone out, each serial with the same records everywhere
    updates:                    # dynamic updates (RFC 2136) over UDP, TCP and TLS; default: from nobody
      allow:                    # who may change what; an entry names a key, a prefix, or both
        - key: acme.example.org              # signed with this key, one of `keys`
          prefix: 192.0.2.0/24  # from this network; without a key only over TCP and TLS
          names: ["_acme-challenge.*"]       # in full or relative to the zone; `@` is its apex, `*` stands
                                # for any letters and dots; default: all names
          types: [TXT]          # default: all but SOA, NS and DS
    transfer:                   # AXFR, IXFR and NOTIFY; default: to nobody. Over TCP, and over TLS 1.3 where
                                # `listen.tls` is (RFC 9103)
      allow:                    # who may fetch it; all that an entry names must hold; at most 256
        - prefix: 192.0.2.0/24  # from this network
          key: secondary.example.org         # signed with this key, one of `keys`
      notify:                   # servers to notify of a new version, at start too; at most 256
        - address: "192.0.2.53:53"           # required; the port may be left out: 53
          key: secondary.example.org         # signed with this key; default: not signed
      dynamic_names: leave_out  # what they get of services' names, required if the zone has any: leave_out
                                # (nothing) or current_answer (what anybody may be answered at the moment;
                                # a flip is a new version; not with `serial: keep`). They keep it for
                                # `ttl.min`, and get all regions while none is fit and `all_down` is servfail
                                # or nodata
      unsigned: false           # a signed zone goes to nobody, unless this is true: then without its
                                # signatures, to servers that sign it themselves; default: false

keys:                           # secrets shared with other servers (TSIG, RFC 8945); default: none. The name
  secondary.example.org:        # is the same on both sides. Read at start and on reload
    algorithm: hmac-sha256      # required; hmac-sha256, hmac-sha384 or hmac-sha512; for older clients
                                # hmac-sha1 or hmac-md5
    secret: {credential: secondary}          # required; in base 64, as `tsig-keygen` prints it
  acme.example.org: {algorithm: hmac-sha256, secret: {credential: acme}}

geo:                            # sources for the location of clients; default: none, and then no policy can
                                # use it. Changed files are taken over while the daemon runs
  databases:                    # .mmdb files like GeoIP2 and GeoLite2 Country, City, ASN; if two have the
    - ../tests/geoip/GeoLite2-City-Test.mmdb # same fact, the later file counts; at most 16
    - ../tests/geoip/GeoLite2-ASN-Test.mmdb
  networks: [networks.txt]      # lists of lines `192.0.2.0/24 label  # comment`; in each list the longest
                                # prefix wins; a network has a label from each list that has it; at most 16
  check_every: 5s               # how often they are looked at; a change is taken when it was seen twice;
                                # default: 5s; 100ms to 24h

defaults:
  check:                        # for every check and cluster that does not say otherwise
    interval: 5s                # from the start of one probe to that of the next; default: 5s; 50ms to 1h
    timeout: 2s                 # a longer probe has failed; default: 2s; at most the interval, which lowers
                                # an inherited timeout
    rise: 3                     # so many passes in a row make a failed check pass; default: 3; from 1
    fall: 2                     # so many failures in a row make a passing check fail; default: 2; from 1
    retry_interval: 300ms       # the gap after a result that contradicts the verdict, until `fall` or `rise`;
                                # default: 300ms, and where `rise` or `fall` is written, for that one: the
                                # interval; 50ms to the interval. 1s at least where canaries write
    jitter: 5%                  # gaps between probes are shorter than the interval by up to this, never
                                # longer: a share or a span; default: 5%; at most half the interval. A probe
                                # may come 2% of the interval, at most 20ms, early, together with another
    source: ["192.0.2.9", "2001:db8::9"]     # addresses of this machine that probes come from, one or one of
                                # each family; default: as the system chooses. If it is not there, nothing
                                # can be measured: unknown, not failed

# Stateful systems, named once: layers of regions judge them, database stages move their writer.
clusters:
  sessions:
    etcd:                       # etcd 3.4 or later, over its JSON gateway
      inside:                   # a group of voters in each region: region → base URLs of all its voters.
                                # At most 32; fewer than three or an even number is warned of
        eu-west: ["https://10.1.0.1:2379", "https://10.1.0.2:2379", "https://10.1.0.3:2379"]
        us-east: ["https://10.2.0.1:2379", "https://10.2.0.2:2379", "https://10.2.0.3:2379"]
      tls:                      # for https members
        ca: tls/etcd-ca.pem     # whom to trust, PEM; default: the system's roots
        cert: tls/etcd.pem      # client certificate, PEM; default: none; only together with `key`
        key: tls/etcd-key.pem   # its key, PEM
      username: pointsman       # for the read, where authentication is on: with `password`; or neither, and
      password: {credential: etcd}           # the certificate's common name is used; a secret; default: none
      interval: 5s              # from round to round; default of these seven: defaults.check
      timeout: 2s
      rise: 3                   # counts the cluster's results in a region's layer
      fall: 2
      retry_interval: 300ms
      jitter: 250ms
      source: 192.0.2.9
      time_to_truth: 5s         # without a leader for this long counts as lost; default: 5s
      linearizable_timeout: 8s  # for a read through the quorum; default: 8s; not below `timeout`
      silent_means: unknown     # all voters silent while lower layers pass: unknown (default: changes
                                # nothing) or no_quorum (it is gone)
  petstore-db:
    postgres:                   # one primary, streaming standbys; config/pointsman.yaml has the role's grants
      across:                   # one group over regions: region → its members. Either this or `inside`.
                                # A region may have several, the one to promote first. A member is a
                                # connection string: host and user; port (5432), dbname (postgres), sslmode
                                # (default: disable). Its values mean what they do to psql: allow, prefer,
                                # require and verify-ca leave the server's name unproven
        eu-west: ["host=db1.example.com port=5432 user=pointsman dbname=postgres sslmode=verify-full"]
        us-east: ["host=db2.example.com port=5432 user=pointsman dbname=postgres sslmode=verify-full"]
      password: {credential: petstore-db}    # of that user, a secret; default: none is sent
      ca: tls/db-ca.pem         # whom to trust over TLS, PEM; default: with verify-ca and verify-full the
                                # system's roots, and the name is verified; else any certificate will do
      cert: tls/pointsman.pem   # a client certificate for servers that demand one (clientcert=verify-full),
      key: tls/pointsman.key    # and its key, PEM; default: none. Workflows log in with them too
      lag:                      # how far a region may be behind, if its `replication` layer has the cluster;
                                # default: no limit, but it must follow. Systems without it refuse the key
        max: 16MiB              # required. PostgreSQL, Patroni and Redis count bytes; MongoDB time (10s);
                                # etcd, Consul, Nomad, Vault, Galera and Group Replication entries (1000)
        for: 30s                # a region that was behind must stay within `max` for this long; default: 30s
      interval: 5s              # from round to round; default of these six: defaults.check
      timeout: 2s
      rise: 3
      fall: 2
      time_to_truth: 10s        # without a writer for this long counts as lost; default: 10s
      silent_means: unknown     # as with etcd
      patroni:                  # Patroni runs the servers, and promotes; {}: all as it is by default;
                                # default: no Patroni
        spans_regions: false    # true: all regions are one Patroni cluster, and the next three keys
                                # do not apply; default: false, a cluster of its own in each region
        port: 8008              # of its REST API, on each server's host; default: 8008
        user: pointsman         # with `password`: who may change its configuration
                                # (`restapi.authentication`); default: none
        password: {credential: patroni}
        tls: {ca: tls/patroni-ca.pem}          # as with etcd; default: plain HTTP
      unreachable_writer: ask   # the old writer cannot be reached to be fenced: ask (default: an operator
                                # approves) or promote (two may be writable for a while; an operator is asked
                                # all the same beyond the next two bounds, and while a standby hears from it)
      maximum_lag_on_failover: 1MiB     # how much of its log may be lost, as in Patroni; default: 1MiB
      maximum_lag_time_on_failover: 10s # how many seconds of its writes may be lost; default: 10s. If the
                                # writer was not observed for longer, the loss is unknown
      application:              # what a fence shuts out
        roles: [app]            # roles that lose their login; default: all that can log in, apart from
                                # superusers, replication roles and our own
        proof:                  # a login as this role must be refused; default: some of `roles` are tried
          user: app             # required; one of the roles that are shut out
          password: {file: secrets/app}      # a secret; default: none is sent
        database: petstore      # where applications log in; default: the member's dbname
  reports-db:
    postgres:                   # a primary of its own in each region: watched; no workflow moves its writer
      inside: {eu-west: ["host=10.1.0.9 user=pointsman"], us-east: ["host=10.2.0.9 user=pointsman"]}
  locks:
    etcd:                       # one etcd across regions: a region cut off from its quorum is withdrawn
      across:
        eu-west: ["http://10.1.0.4:2379", "http://10.1.0.5:2379"]
        us-east: ["http://10.2.0.4:2379"]
  orders:
    rabbitmq:                   # RabbitMQ 3.10 or later: quorum queues, over its management API
      inside: {eu-west: ["https://10.1.0.7:15671", "https://10.1.0.8:15671", "https://10.1.0.9:15671"]}
      interval: 15s             # as with etcd; default of the timeout: the interval, because the API is
                                # slow while a node hangs: 5 s, and 10 s from 3.13 on
      user: pointsman           # required; with the tag `monitoring`
      password: {file: secrets/rabbitmq}     # required; a secret
      tls: {ca: tls/rabbitmq-ca.pem}         # as with etcd
      vhost: shop               # only queues of this virtual host; default: of all that the user may see
      queues: ["orders.*"]      # only these; a `*` at the end stands for any rest; default: all
      parts_lost_max: 10%       # so many queues may be lost before the cluster counts as lost: a number
                                # or a share; default: 10%. Fewer make it `degraded`
      publish:                  # proves a quorum by a confirmed publish over AMQP; default: none
        queue: pointsman        # required; a quorum queue with a member on every node and x-max-length 1
        vhost: shop             # default: /
        port: 5671              # on the same hosts; default: 5672, or 5671 with TLS
        tls: true               # default: false
        timeout: 8s             # for the confirmation; default: 8s
  events:
    kafka:                      # Kafka 3.3 or later in KRaft mode: its brokers, in Kafka's own protocol
      inside: {eu-west: ["10.1.0.21:9092", "10.1.0.22:9092", "10.1.0.23:9092"]}    # host:port
      user: pointsman           # for SASL; default: none; only together with `password`
      password: {file: secrets/kafka}
      mechanism: scram_sha_512  # or scram_sha_256; or plain, which shows the broker the password itself,
                                # and so wants `tls`; default: plain
      tls: {ca: tls/kafka-ca.pem}            # speaks TLS if it is there; as with etcd
      topics: ["orders.*"]      # only partitions of these; a `*` at the end stands for any rest;
                                # default: all
      parts_lost_max: 10%       # so many partitions may lack a leader or in-sync replicas; as with rabbitmq
  registry:
    consul:                     # Consul servers (not client agents)
      inside:                   # base URLs of their HTTP API
        eu-west: ["https://10.1.0.6:8501", "https://10.1.0.7:8501", "https://10.1.0.8:8501"]
      token: {credential: consul}            # an ACL token, a secret; agent:read, key:read on `pointsman`;
                                             # default: none. docs/systems.md says what is seen without
      tls: {ca: tls/consul-ca.pem}           # as with etcd
      linearizable_timeout: 8s  # for a read through the leader; default: 8s; not below `timeout`
      time_to_truth: 12s        # without a leader for this long counts as lost; default: 12s
  coordination:
    zookeeper:                  # ZooKeeper 3.5.3 or later, over its client port
      inside: {eu-west: ["10.1.0.11:2281", "10.1.0.12:2281", "10.1.0.13:2281"]}     # host:port
      tls: {ca: tls/zk-ca.pem}  # the port is a secureClientPort; keys as with etcd; default: clear text
      linearizable_timeout: 12s # for opening a session; default: 12s; not below `timeout`
      time_to_truth: 12s        # not below syncLimit × tickTime; default: 12s
  messages:
    nats:                       # NATS JetStream servers
      inside:                   # base URLs of their monitoring port
        eu-west: ["http://10.1.0.21:8222", "http://10.1.0.22:8222", "http://10.1.0.23:8222"]
      tls: {ca: tls/nats-ca.pem}             # of the monitoring port where it is https, and of the client
                                             # port below; keys as with etcd
      publish:                  # a message that a majority must have; default: none is sent
        subject: pointsman.probe             # required; of a replicated stream, which should keep few of them
        port: 4222              # client port of every server; default: 4222
        tls: after_info         # of the client port; `first` where the server has `handshake_first`;
                                # default: none
        user: pointsman         # default: none
        password: {credential: nats}         # of that user, a secret; default: none
        token: {credential: nats-token}      # instead of both, a secret; default: none
      streams_lost_max: 10%     # so many replicated streams without a majority are tolerated: a number or a
                                # share; default: streams are not looked at
      linearizable_timeout: 5s  # for that message; default: 5s; not below `timeout`
      time_to_truth: 15s        # default: 15s
  ledger:
    raft_http:                  # any system that elects a leader and reports it in JSON
      inside: {eu-west: ["https://10.1.0.31:9000", "https://10.1.0.32:9000", "https://10.1.0.33:9000"]}
      path: /raft/status        # required; asked of every member
      body: "{}"                # sent with POST; default: none, GET
      expect: ledgerd           # must be in the answer, or another server answered; default: anything
      pointers:                 # where in the answer each fact is (RFC 6901)
        leader: /leader         # required; whom it takes for the leader; missing, null, "" or 0: nobody
        member: /id             # its name as in `leader`; without it a leader counts after `time_to_truth`
        term: /term             # default of these: not reported
        index: /commit_index
        applied: /applied_index
        cluster: /cluster
        learner: /learner       # true: no vote
        voter: /voter           # false: no vote
      token: {credential: ledger}            # a bearer token, a secret; default: none
      tls: {ca: tls/ledger-ca.pem}           # as with etcd
      linearizable:             # a request that takes a quorum; default: none is made
        path: /read?consistent  # required
        body: "{}"              # sent with POST; default: none, GET
        status: [200]           # codes or ranges that prove a quorum; default: 200
        expect: revision        # must be in the answer besides; default: anything
        no_quorum: no leader    # in the answer it means that there is none; default: nothing does
      linearizable_timeout: 8s  # default: 8s; not below `timeout`
      time_to_truth: 15s        # default: 15s
  catalogue:
    opensearch:                 # OpenSearch; `elasticsearch:` has the same keys (version 7 or later)
      inside:                   # base URLs of the nodes that may be elected
        eu-west: ["https://10.1.0.41:9200", "https://10.1.0.42:9200", "https://10.1.0.43:9200"]
      user: pointsman           # may monitor the cluster; default: nobody logs in
      password: {credential: search}         # of that user, a secret
      tls: {ca: tls/search-ca.pem}           # as with etcd
      indices: ["orders*"]      # only shards of these; a `*` at the end stands for any rest; default: all
      parts_lost_max: 10%       # so many shards may lack a primary; as with rabbitmq
      proof_index: pointsman    # its mapping is changed through a majority; default: there is no such proof
      linearizable_timeout: 8s  # for that change; default: 8s; not below `timeout`
      time_to_truth: 75s        # default: 75s
  products:
    elasticsearch:
      inside: {eu-west: ["https://10.1.0.51:9200", "https://10.1.0.52:9200", "https://10.1.0.53:9200"]}
      api_key: {credential: products}        # instead of `user` and `password`, a secret: `encoded`, as given
  secrets:
    vault:                      # Vault with integrated storage
      inside:                   # base URLs of every node
        eu-west: ["https://10.1.0.61:8200", "https://10.1.0.62:8200", "https://10.1.0.63:8200"]
      token: {credential: vault}             # its cubbyhole is written to, as proof; default: there is none
      tls: {ca: tls/vault-ca.pem}            # as with etcd
      linearizable_timeout: 8s  # for that write; default: 8s; not below `timeout`
      time_to_truth: 20s        # default: 20s
  jobs:
    nomad:                      # Nomad servers
      inside:                   # base URLs of every server
        eu-west: ["https://10.1.0.71:4646", "https://10.1.0.72:4646", "https://10.1.0.73:4646"]
      token: {credential: nomad}             # an ACL token with `agent:read`; default: none is sent
      variable: pointsman       # is written to, as proof of a quorum (from 1.4); default: there is none
      tls: {ca: tls/nomad-ca.pem}            # as with etcd
      linearizable_timeout: 8s  # for that write; default: 8s; not below `timeout`
      time_to_truth: 6s         # default: 6s
  orders-db:
    galera:                     # MariaDB Galera, Percona XtraDB Cluster
      across:                   # region → "host:port" of its members
        eu-west: ["db1.eu.example.com:3306", "db2.eu.example.com:3306"]
        us-east: ["db1.us.example.com:3306", "db2.us.example.com:3306"]
      arbitrators: 1            # voters without data (garbd) in each group, not asked; default: 0
      user: pointsman           # required; only a workflow that founds the cluster anew needs a right: SUPER
      password: {credential: orders-db}      # a secret; default: none is sent
      tls: {ca: tls/db-ca.pem}  # as with etcd; default: clear text. `{}` is TLS with the system's roots
      time_to_truth: 5s         # members may take so long to agree anew; default: 5s
      linearizable_timeout: 8s  # for a read that waits for the others; default: 8s; not below `timeout`
  carts-db:
    mysql_gr:                   # MySQL Group Replication, InnoDB Cluster
      inside:
        eu-west: ["db1.eu.example.com:3306", "db2.eu.example.com:3306", "db3.eu.example.com:3306"]
      user: pointsman           # required; SELECT on tables of performance_schema (docs/systems.md)
      password: {credential: carts-db}       # a secret; default: none is sent
      tls: {ca: tls/db-ca.pem}  # as with Galera
      time_to_truth: 6s         # members may take so long to agree anew; default: 6s
      linearizable_timeout: 5s  # for a read that waits for the others; default: 5s; not below `timeout`
  returns-db:
    mysql:                      # MySQL 8.0, MariaDB 10.6 and later: one writer, replicas that follow by GTID
      across:                   # region → "host:port"; of several in a region, the one to promote first
        eu-west: ["db1.eu.example.com:3306"]
        us-east: ["db1.us.example.com:3306"]
      user: pointsman           # required; its rights are in docs/systems.md
      password: {credential: returns-db}     # a secret; default: none is sent
      tls: {ca: tls/db-ca.pem}  # as with Galera
      lag: {max: 1000, for: 30s}             # as with postgres, in transactions
      time_to_truth: 10s        # without a writer for this long counts as lost; default: 10s
      unreachable_writer: ask   # as with postgres
      maximum_lag_on_failover: 1000     # how many of its transactions may be lost; default: 1000
      maximum_lag_time_on_failover: 10s # as with postgres
      proof:                    # a user of the applications: its writes must be refused at a fenced writer,
                                # and not at the new one; default: nobody is tried
        user: shop              # required
        password: {file: secrets/shop}       # a secret; default: none is sent
      replication:              # the old writer is made a replica of the new one, as this user; default: the
                                # stage says which command does that
        user: replica           # required; with REPLICATION SLAVE
        password: {file: secrets/replica}    # a secret; default: none is sent
  wishlists:
    cassandra:                  # Cassandra 3.0 or later; 4.1 reports more (docs/systems.md)
      across:                   # region → "host:port" of its nodes, the port of CQL; list all of them
        eu-west: ["c1.eu.example.com:9042", "c2.eu.example.com:9042", "c3.eu.example.com:9042"]
        us-east: ["c1.us.example.com:9042", "c2.us.example.com:9042", "c3.us.example.com:9042"]
      user: pointsman           # for PasswordAuthenticator; default: none; only together with `password`
      password: {credential: wishlists}      # a secret
      tls: {ca: tls/wishlists-ca.pem}        # speaks TLS if it is there; as with Galera
      keyspaces:                # required; those that matter, with what clients ask of them
        wishlists:
          level: local_quorum   # one, two, three, quorum, all, local_one, local_quorum, each_quorum, serial,
                                # local_serial; default: local_quorum
          datacenter: eu        # which counts at the local levels; default: each region's members' own
          replication: {eu: 3, us: 3}        # default: as the schema says that most members tell alike
      parts_lost_max: 10%       # so many token ranges may lack the level; as with rabbitmq
      canary:                   # read through each node in turn; default: nothing is read
        table: pointsman.canary # required; keyspace and table
        column: id              # its primary key, of type int; default: id
        level: local_quorum     # as above; default: local_quorum
      linearizable_timeout: 12s # for that login and read; default: 12s; not below `timeout`
      time_to_truth: 15s        # ranges may lack the level for so long; default: 15s
  cache:
    redis_sentinel:             # Redis under Sentinels
      inside:                   # Sentinels, which vote, and servers, which have the data
        eu-west: ["sentinel://r1.example.com:26379", "sentinel://r2.example.com:26379",
                  "sentinel://r3.example.com:26379", "redis://r1.example.com:6379",
                  "redis://r2.example.com:6379"]
      master: shop              # required; what the Sentinels call it
      servers: {user: pointsman, password: {credential: redis}}         # default: nobody logs in; a
      sentinels: {password: {credential: sentinel}}                     # password alone is the default user's
      tls: {ca: tls/redis-ca.pem}            # of both; as with Galera
      time_to_truth: 10s        # a failover may take so long; default: 10s
  leaderboards:
    redis_cluster:              # Redis Cluster or Valkey Cluster
      inside:                   # every node, replicas too
        eu-west: ["c1.example.com:6379", "c2.example.com:6379", "c3.example.com:6379"]
      user: pointsman           # default: the default user
      password: {credential: redis}          # a secret; default: no login
      tls: {ca: tls/redis-ca.pem}            # as with Galera
      parts_lost_max: 10%       # of the slots; default: 10%
      time_to_truth: 10s        # a failover may take so long; default: 10s
  ledger-db:
    patroni:                    # PostgreSQL under Patroni
      across:                   # base URLs of the members' REST APIs
        eu-west: ["https://pg1.example.com:8008", "https://pg2.example.com:8008"]
        us-east: ["https://pg3.example.com:8008"]
      tls: {ca: tls/patroni-ca.pem}          # as with etcd
      time_to_truth: 45s        # ttl and loop_wait of Patroni, and some; default: 45s
  orders-archive:
    mongodb:                    # a MongoDB replica set; list each shard of a sharded cluster by itself
      across:                   # every member that is not mongos, arbiters and hidden ones too
        eu-west: ["m1.eu.example.com:27017", "m2.eu.example.com:27017", "m4.eu.example.com:27017"]
        us-east: ["m3.us.example.com:27017"]
      set: orders               # what the replica set is called; default: any name will do
      user: pointsman           # role clusterMonitor; default: no login, and members report less
      password: {credential: orders-archive} # a secret; goes with `user`
      database: admin           # that the user is defined in; default: admin
      mechanism: scram_sha_256  # or scram_sha_1; default: the best there is for this user
      without_vote: ["m4.eu.example.com:27017"]  # members with `votes: 0`; default: none
      majority_writes: true     # as with w: "majority"; false: w: 1 is enough; default: true
      tls: {ca: tls/db-ca.pem}  # as with Galera
      time_to_truth: 15s        # an election may take so long; default: 15s
      linearizable_timeout: 5s  # for a linearizable read; default: 5s; not below `timeout`
  orders-archive-again:
    mongodb:
      inside: {us-east: ["m3.us.example.com:27017", "m5.us.example.com:27017", "m6.us.example.com:27017"]}
      mechanism: x509           # by the client certificate, which is then required
      tls: {ca: tls/db-ca.pem, cert: tls/pointsman.pem, key: tls/pointsman.key}
  ledger-ranges:
    cockroachdb:                # CockroachDB
      across:                   # base URLs of all nodes, at their port for HTTP
        eu-west: ["https://c1.eu.example.com:8080", "https://c2.eu.example.com:8080"]
        us-east: ["https://c3.us.example.com:8080"]
      parts_lost_max: 10%       # of the ranges, as with Kafka; default: 10%
      tls: {ca: tls/cockroach-ca.pem}        # as with etcd, cert and key too; of SQL as well
      sql:                      # a read that takes a quorum; default: none
        port: 26257             # on the same hosts; default: 26257
        user: pointsman         # required; SELECT on the table
        password: {credential: ledger-ranges}  # a secret; default: none is sent
        database: ledger        # default: defaultdb
        read: SELECT count(*) FROM canary    # required; of a few rows that lie where yours do
        tls: true               # default: true
        timeout: 8s             # default: 8s
      time_to_truth: 15s        # default: 15s
  ledger-tablets:
    yugabytedb:                 # YugabyteDB
      across:                   # base URLs of all masters, at their port for HTTP
        eu-west: ["http://y1.eu.example.com:7000", "http://y2.eu.example.com:7000"]
        us-east: ["http://y3.us.example.com:7000"]
      parts_lost_max: 10%       # of the tablets, as with Kafka; default: 10%
      tls: {ca: tls/yugabyte-ca.pem}         # as with etcd
      timeout: 5s               # default: the interval; a master is slow while another one hangs
      time_to_truth: 12s        # default: 12s
  trolleys:
    tikv:                       # TiKV, by its placement drivers (PD)
      across:                   # base URLs of all PDs, at their client port
        eu-west: ["https://pd1.eu.example.com:2379", "https://pd2.eu.example.com:2379"]
        us-east: ["https://pd3.us.example.com:2379"]
      parts_lost_max: 10%       # of TiKV's regions, as with Kafka; default: 10%
      tls: {ca: tls/pd-ca.pem, cert: tls/pd-client.pem, key: tls/pd-client.key}    # as with etcd
      timeout: 4s               # default: 4s, or the interval if that is shorter; PD takes 3s to say that it
                                # has no leader
      linearizable_timeout: 8s  # as with etcd; default: 8s
      time_to_truth: 15s        # default: 15s
  settings:
    canary:                     # anything over HTTP: writes to one key and reads it back, each round
      across:                   # the key's URL for each region, which is judged by that URL alone
        eu-west: ["https://kv.eu.example.com/v1/kv/pointsman"]
        us-east: ["https://kv.us.example.com/v1/kv/pointsman"]
      method: put               # of the write: put (default) or post; the read is a GET
      body: "{value}"           # of the write; default: just the value
      read_query: consistent    # of the read, where it needs one; default: the URL's own
      token: {credential: kv}   # shown as a bearer token; or `user` and `password`; default: nothing
      timeout: 4s               # for both; a server that takes the write and never answers fails after
                                # `time_to_truth`
      time_to_truth: 15s        # default: 15s
  settings-again:
    canary:
      inside: {eu-west: ["http://10.1.0.31:8080/canary"]}
      user: pointsman
      password: {file: secrets/kv}
      tls: {ca: tls/kv-ca.pem}  # as with etcd
  prices:
    canary_postgres:            # whatever speaks PostgreSQL's protocol: this site's row, written and read
      across:                   # one address for each region; as with postgres. At most 8: all are written to
        eu-west: ["host=prices.eu.example.com user=pointsman dbname=prices sslmode=verify-full"]
        us-east: ["host=prices.us.example.com user=pointsman dbname=prices sslmode=verify-full"]
      password: {credential: prices}         # of that user, a secret; default: none is sent
      ca: tls/db-ca.pem         # as with postgres
      cert: tls/pointsman.pem   # as with postgres
      key: tls/pointsman.key
      table: ops.pointsman_canary            # made by an operator; default: pointsman_canary
      interval: 5s              # of writes to each; not below 1s
      time_to_truth: 15s        # as with canary, as is all else that is not said here
  returns:
    canary_mysql:               # the same by MySQL's protocol
      inside: {eu-west: ["returns.eu.example.com:3306"]}            # host:port
      user: pointsman           # required
      password: {credential: returns}        # a secret; default: none is sent
      tls: {ca: tls/db-ca.pem}  # as with Galera
      table: pointsman.canary   # required; with its database
  baskets:
    canary_redis:               # SET, WAIT and GET of this site's key
      inside: {eu-west: ["baskets.eu.example.com:6379"]}            # host:port
      replicas: 1               # required; replicas that must have the write. With 0 a master that is cut
                                # off passes for ever
      user: pointsman           # default: nobody logs in; a password alone is the default user's
      password: {credential: baskets}
      tls: {ca: tls/redis-ca.pem}            # as with Galera
      key: pointsman/canary/    # what the key begins with; this site's name follows; default: this
  flags:
    canary_etcd:                # a put, and a linearizable read of it
      inside: {eu-west: ["https://10.1.0.1:2379"]}                  # base URLs
      username: pointsman       # these as with etcd
      password: {credential: etcd}
      tls: {ca: tls/etcd-ca.pem}
      key: pointsman/canary/    # as with canary_redis
  accounts:
    spanner:                    # a commit and a strong read of this site's row, over REST
      across: {eu-west: ["https://spanner.googleapis.com"]}         # base URLs; each region's own way there,
                                # or one for all, listed under each
      database: projects/shop/instances/prod/databases/accounts     # required
      table: pointsman_canary   # made by an operator (docs/systems.md); default: this
      service_account: {credential: spanner} # its key, a secret: a file of JSON; default: the machine's own
                                # account, by its metadata server
      tls: {ca: tls/spanner-ca.pem}          # as with etcd
      interval: 10s             # of writes; not below 1s
      time_to_truth: 20s        # default: 20s
  accounts-of-machine:
    spanner:
      inside: {eu-west: ["https://spanner.googleapis.com"]}
      database: projects/shop/instances/prod/databases/more
      metadata_server: "http://metadata.google.internal"            # default: this
  accounts-emulated:
    spanner:
      inside: {us-east: ["http://127.0.0.1:9020"]}
      database: projects/test/instances/test/databases/test
      anonymous: true           # no login, for an emulator; default: false
  parcels:
    canary_exec:                # a program of your own writes and reads back: as the check `exec`
      inside: {eu-west: [parcels-eu]}        # names, for the program
      argv: [/usr/local/lib/checks/parcels-canary, "{member}"]      # required; {member}: the name, which is
                                             # in the environment as well, as POINTSMAN_MEMBER
      env: {TOKEN: {credential: parcels}}    # as with exec
      codes: plain              # as with exec: 0 it came back; 1 it did not; others: unknown
  carts:
    dynamodb:                   # one item: PutItem, then GetItem with a consistent read
      across:                   # each region's own endpoint
        eu-west: ["https://dynamodb.eu-west-1.amazonaws.com"]
      region: eu-west-1         # that requests are signed for; required where the name of an endpoint does
                                # not tell its own
      table: pointsman          # required; items have the keys "pointsman/SITE/REGION"
      key: id                   # the partition key's name, of type string; default: id
      access_key_id: {file: secrets/aws-id}        # required; with PutItem and GetItem on the table
      secret_access_key: {file: secrets/aws-key}   # required
      session_token: {file: secrets/aws-token}     # of temporary credentials; default: none
      tls: {ca: tls/aws-ca.pem} # as with etcd

# Alertmanagers that send alerts to POST /v1/alertmanager/NAME over `listen: http`, by their webhook.
# docs/checks.md has the route that it takes. Default: none.
alertmanagers:
  prod:
    token: {file: secrets/alertmanager}      # required; a secret, shown as `Authorization: Bearer`
    repeat_interval: 1m         # required; of the route that leads here: what fires is repeated so often.
                                # A check is unknown for so long after the start, so keep it short. 1s to 7d
    group_interval: 30s         # of that route; default: 5m, as Alertmanager has it; 1s to 7d

# Failure domains that serve users.
regions:
  eu-west:
    location: {latitude: 53.35, longitude: -6.26}     # as with the site
    capacity: 100               # what it carries, in a unit of your own; `check` adds it up, hooks get it
    capacity_hook:              # adds capacity when a `capacity` stage asks for it; default: none
      url: "https://capacity.eu.example.com/scale"    # required; gets a POST; not a secret: it is journaled
      headers: {authorization: {file: secrets/scale}} # more headers: texts or secrets; default: none
    # Bottom-up; the first layer that fails decides. A check that cannot be measured makes the region
    # `unknown`, which changes nothing. A layer is a list (all must pass), or one of the mappings shown
    # under us-east; it is unknown if an unknown check could decide it. A region without any check that
    # decides stays `unknown`.
    layers:
      reach:                    # can it be reached? Fails: unreachable
        - tcp:                  # opens a connection
            address: "eu.example.com:6379"   # required; host:port
            send: "PING\r\n"    # said first: a text (YAML's own escapes, in double quotes), {hex: 0d0a} or
                                # {base64: DQo=}; default: nothing; only together with `expect`
            expect: "+PONG"     # what must be in the first 16 KiB of what is said: a text, {hex: …},
                                # {base64: …} or {matches: REGEX}; default: nothing is listened for
            tls:                # the same over TLS, `{}` with what holds by default; default: in the clear
              server_name: eu.example.com    # as in tls, as all of these
              ca: tls/ca.pem
              cert: tls/probe.pem
              key: tls/probe-key.pem
            interval: 5s        # these in every check; default: defaults.check
            timeout: 2s
            rise: 3
            fall: 2
            retry_interval: 1s  # not with prometheus, push and alertmanager, which would say the same again
            monitoring_only: false           # true: measured and shown, decides nothing; default: false
            jitter: 10%
            source: 192.0.2.9
        - icmp:                 # sends echo requests; needs `sysctl net.ipv4.ping_group_range` to include the
                                # daemon's group, or CAP_NET_RAW: without either it is unknown
            host: eu.example.com             # required; an address or a name
            count: 3            # requests, 100ms apart at most; default: 3; 1 to 20
            lost_max: 1         # so many may stay without a reply; default: half of them; less than `count`
        - tls:                  # opens a TLS session and judges the certificate
            address: "192.0.2.10:443"        # required; host:port
            server_name: eu.example.com      # to ask for, and to find in it; default: the host of `address`
            ca: tls/ca.pem      # whom to trust, PEM; default: the system's roots
            cert: tls/probe.pem # our own certificate, PEM, for a server that wants one; default: none; only
            key: tls/probe-key.pem           # together with its key
            min_validity: 72h   # fails this long before it expires; default: 0s
            min_version: 1.3    # fails if the best that both speak is older: 1.2 (default) or 1.3; what is
                                # older still is never spoken
            interval: 1m
            timeout: 5s
            rise: 1
            fall: 3
      service:                  # does the service answer? Fails: unreachable
        - http:                 # sends a request and judges status and body; no proxy is ever used
            url: "https://eu.example.com/healthz"     # required; http or https, no credentials in it
            version: auto       # auto (default): negotiated over TLS, 1.1 in the clear; 1.1; or 2,
                                # in the clear with prior knowledge
            method: POST        # GET (default), HEAD, OPTIONS, POST, PUT, PATCH or DELETE
            body: '{"deep": true}'           # sent with it; default: nothing
            status: [200, 204, 300-399]      # codes and ranges that pass; default: [200-299]
            headers:            # further headers: texts or secrets; `host` replaces the URL's; default: none
              host: www.gtm.example.com
              x-probe: {env: PROBE_TOKEN}
            connect: "192.0.2.10:443"        # host:port to go to instead; the name stays; default: the URL's
            ca: tls/ca.pem      # whom to trust, PEM; default: the system's roots
            cert: tls/probe.pem # as in tls; to a server elsewhere, after a redirect, it is not shown
            key: tls/probe-key.pem
            expect:             # of the body, unpacked; default: nothing, and it is not read
              body: {matches: '"status":"(green|yellow)"'}   # a text that is in it, or {contains: TEXT};
                                # {equals: TEXT}, white space around left out; {matches: REGEX};
                                # {hex: 00ff}; {base64: AP8=}
              json:             # JSON pointer (RFC 6901) → what stands there: a value, or a test as above
                /status: green
                /shards/0/role: {matches: "^(leader|follower)$"}
            body_bytes_max: 65536            # so much of it is read; default: 65536; 1 to 16777216
            redirects: 3        # followed; each hop a request of its own within the timeout, `connect` and
                                # what is secret kept for this URL's host, never from https to http;
                                # default: 0, a redirect is an answer; at most 10
            interval: 5s
            timeout: 2s
            rise: 3
            fall: 2
        - grpc:                 # asks for the health of grpc.health.v1 over HTTP/2; SERVING passes
            url: "https://eu.example.com:8443"       # required; http (prior knowledge) or https, no path
            service: shop.Cart  # whose health; default: the whole server's. A server that does not offer
                                # the protocol is unknown; one that does not know the service fails
            connect: "192.0.2.10:8443"       # as in http
            ca: tls/ca.pem
            cert: tls/probe.pem # as in tls
            key: tls/probe-key.pem
        - dns:                  # asks a name server, over UDP, and over TCP if the answer is truncated
            server: "192.0.2.53:53"          # required; host or host:port
            name: www.example.com            # required
            type: A             # default: A
            recursion: false    # whether it is to ask others; default: false
            expect:
              rcode: NOERROR    # default: NOERROR, with one record of the type at least
              contains: [192.0.2.10]         # records of the type, as in a zone file, names absolute:
                                # these, and maybe others; or `equals`, these and no others; default: any
              authoritative: true            # the AA bit; default: either way
        - dns: {server: 192.0.2.54, name: gone.example.com, expect: {rcode: NXDOMAIN, equals: []}}
        - exec:                 # runs a program, without a shell, in a process group of its own that is
                                # killed at the timeout (which fails); its first line of output is shown
            argv: [/usr/lib/nagios/plugins/check_load, -w, "5", -c, "10"]   # required
            env: {LIMIT: "5", TOKEN: {env: CHECK_TOKEN}}    # variables, texts or secrets, beside PATH …
            codes: nagios       # plain (default): 0 passes, 1 fails, others are unknown; nagios: 0 and 1
                                # (warning) pass, 2 fails, others are unknown. Killed by a signal: unknown
        - prometheus:           # compares the value of an expression with a bound
            url: "https://prometheus.example.com/"    # required; a server, with its prefix if it has one
            query: 'max by (shard) (queue_oldest_seconds{region="eu-west"})' # required; PromQL, evaluated now
            above: 30           # fails above this …
            series: any         # of several series: any (default) beyond fails; or all must be
            no_data: unknown    # no result: unknown (default), pass or fail
            stale_after: 1m     # series without a newer sample do not count; longer than between two scrapes;
                                # default: as Prometheus has it, 5m, and ranges in full
            bearer: {file: secrets/prometheus}        # a token to show, a secret; default: none
            tls: {ca: tls/ca.pem, cert: tls/probe.pem, key: tls/probe-key.pem}     # as with a cluster
            interval: 15s
            monitoring_only: true
        - prometheus:
            url: "http://127.0.0.1:9090/"
            query: 'up{job="storefront", region="eu-west"}'
            below: 1            # … or below this; required: one of the two
            series: all
            no_data: fail       # or pass
            basic:              # or a user and a password
              user: pointsman   # required
              password: {file: secrets/prometheus-password}    # required
        - prometheus: {url: "http://127.0.0.1:9090/", query: "vector(0)", above: 1, no_data: pass}
        - push:                 # probes nothing: the target reports itself (docs/checks.md), as POST
            name: eu-orders     # /v1/push/NAME over `listen: http` or the control socket. Required, unique
            token: {file: secrets/eu-orders}          # required; a secret, sent as `Authorization: Bearer`
            ttl: 30s            # required; a report counts for this long; 1s to 24h
            silence: unknown    # what a missing report means: unknown (default), or fail, unless this site
                                # itself may be cut off
            interval: 5s        # how often silence is looked for; default: defaults.check
            fall: 1             # `rise` and `fall` count reports, and looks that found silence. No `timeout`
                                # and no `source`: nothing is probed
        - alertmanager:         # probes nothing: Alertmanager reports alerts; one that fires fails
            from: prod          # required; one of `alertmanagers`
            matchers: ['alertname="QueueStuck"', 'severity=~"page|critical"', team!=lab, 'env!~"test.*"']
                                # required; as Alertmanager writes them, and all must hold for an alert
            interval: 5s        # how often it is looked at; default: defaults.check
      quorum: [sessions, locks] # can the stateful system commit a write? Clusters; fails: no_quorum
      replication: [petstore-db, returns-db] # do its copies of data keep up, within `lag`? Fails: degraded
  us-east:
    location: {latitude: 38.95, longitude: -77.45}
    capacity: 100
    kubernetes:                 # or: workloads in this cluster get more pods; default: none
      kubeconfig: {file: secrets/us-east.kubeconfig}  # a secret; default: the service account of the pod that
                                # Pointsman runs in
      context: us-east          # in that file; default: its current one
      namespace: petstore       # default: that of the context; a stage's `namespace` comes first
      replicas:                 # pods at 100 %; default: all workloads with an autoscaler, at its maximum. A
        deployment/web: 12      # stage's `replicas` comes first
        statefulset/cart: 3
    layers:
      reach:
        any:                    # one is enough
          - tcp: {address: "us.example.com:443"}
          - tcp:
              address: "us.example.com:11211"
              send: {hex: 76 65 72 73 69 6f 6e 0d 0a}
              expect: {base64: VkVSU0lPTg==}
      service:
        at_least: 2             # so many must pass; from 1 to as many as decide
        of:
          - http: {url: "https://us.example.com/healthz", expect: {body: {equals: OK}}}
          - http: {url: "https://us.example.com/version", expect: {json: {/version: {contains: "8."}}}}
          - http: {url: "https://us.example.com/cart/healthz"}
          - kubernetes:         # counts the ready nodes of the region's `kubernetes`, by topology labels
              region: us-east-1 # only those with this topology.kubernetes.io/region; default: all
              selector: pool=shop            # and with these labels, as for `kubectl -l`; default: all
              ready_percent: 50 # so many of them must be ready; default: 50; 1 to 100
              zones: 2          # so many values of topology.kubernetes.io/zone must have one; default: 1
              interval: 15s
      quorum:
        weights:
          - cluster:            # a cluster, where more is to be said than its name
              name: sessions    # required
              weight: 2         # what it counts for; default: 1; at most 1000000
              monitoring_only: false         # as with every check
          - cluster: {name: locks}
          - tcp: {address: "10.2.0.9:5432", weight: 1}       # as with a cluster
        at_least: 2             # what those that pass must add up to
      replication:
        all: [petstore-db, reports-db]       # the same as a list

# Whether this site has a working network. A target's silence counts once an unrelated region has answered
# since. If regions that share no address fall silent together, the site takes itself for blind: it keeps its
# answers, and starts no workflow. With anchors these decide alone: while enough of them pass, silent regions
# are down; else the network of this site is. A site with one region needs anchors. See docs/sensing.md.
self_check:                     # default: regions are compared with each other only
  anchors:                      # required; checks of targets that have nothing to do with any region
    - tcp: {address: "192.0.2.53:53"}
    - tcp: {address: "198.51.100.53:53"}
    - tls: {address: "203.0.113.53:853", server_name: dns.example.net}
  at_least: 2                   # so many must pass; default: more than half

# Dynamic names, and the regions that serve them.
services:
  storefront:
    names: [storefront.gtm.example.com, www.gtm.example.com]   # required; each in one of `zones`
    policy:                     # required; a region, or one of failover, weighted, all, several, geo,
                                # nearest, sticky. Wherever a region may stand, a policy may (8 deep at most,
                                # of 1000 parts)
      failover: [eu-west, us-east]           # the first that has a fit region
    switched_by: health         # health of its regions (default) or workflow (its dial, or an operator's)
    answers:                    # required; records of each region of the policy, one at least
      eu-west:
        a: [192.0.2.10]         # IPv4; default: none; at most 32 of each type
        aaaa: ["2001:db8::10"]  # IPv6; default: none
        srv: ["0 5 443 storefront"]          # as in a zone file, names relative to the zone; default: none
        https: ["1 . alpn=h2"]  # the same
        txt: ["region=eu-west"] # each a record, the text as it stands; default: none
      us-east:                  # without a type that others give, `check` warns
        a: [198.51.100.10]
        aaaa: ["2001:db8:1::10"]
        srv: ["0 5 443 storefront"]
        https: ["1 . alpn=h2"]
        txt: ["region=us-east"]
    layers:                     # checks of its own, by region of its policy, in the form of a region's
                                # layers: where they fail only this service leaves that region; default: none
      eu-west:
        service: [{http: {url: "https://eu.example.com/storefront/healthz"}}]
    ttl:                        # whole seconds; between them, the time in which the answer cannot change
      min: 5s                   # required with `ttl`; default: 5s; at least 1s
      max: 60s                  # required with `ttl`; default: 60s; at most 168h
    all_down: serve_all         # no region is fit: serve_all (default), serve_first, nodata or servfail
    failback:                   # when a region that was out serves again: auto, or `manual` (see petstore)
      auto:                     # the default with switched_by: health; not with workflow
        after: 1m               # healthy for this long without a break; required with `auto`; default: 1m
    objectives:                 # `check` refuses a configuration that cannot hold them
      rto: 10m                  # from the break until the last client that honours TTLs left; default: none
  catalogue:
    names: [catalogue.gtm.example.com]
    policy:
      weighted: {eu-west: 70, us-east: 30}   # one fit region by lot; weights 0 to 1000000, not all 0; 0 only
                                # serves when nothing else in the whole policy does. With policies: see portal
    switched_by: workflow
    answers: {eu-west: {a: [192.0.2.30]}, us-east: {a: [198.51.100.30]}}
    all_down: serve_first       # the first region that the policy has for a client
  static:
    names: [static.gtm.example.com]
    policy:
      all: [eu-west, us-east]   # all fit regions together; no weighted or sticky policy inside
    answers: {eu-west: {a: [192.0.2.40]}, us-east: {kubernetes: {service: static}}}
    all_down: servfail          # or nodata: no records
  mirrors:
    names: [mirrors.gtm.example.com]
    policy:
      several:                  # some regions together
        count: 2                # required; how many, as far as they are fit; 2 at least
        of: {nearest: [eu-west, us-east]}    # required; what chooses them: nearest, failover, weighted, geo
    answers: {eu-west: {a: [192.0.2.60]}, us-east: {kubernetes: {gateway: petstore/public}}}
  balanced:
    names: [balanced.gtm.example.com]
    policy: {failover: [eu-west, us-east]}
    answers:
      eu-west:
        alias: lb-1.eu.cloud.example         # answers with the addresses of this name, in place of `a` and
                                # `aaaa`; written in full. An ALIAS record in a zone file does the same
      us-east:
        kubernetes:             # answers with the addresses that the region's cluster gives one object: an
          ingress: petstore/web # ingress, a gateway or a service; with its namespace, or in the region's
  portal:                       # by where clients are: see `geo:` above
    names: [portal.gtm.example.com]
    policy:
      geo:
        rules:                  # required; each goes by one of four. What says most about a client is tried
                                # first: networks, asns, parts of countries, countries, continents; then in
                                # this order. Where a rule has no fit region the next that holds is tried
          - networks: [office]  # labels of lists of networks
            to: us-east         # required; a region or a policy
          - asns: [1221]        # autonomous systems
            to: {failover: [us-east, eu-west]}
          - countries: [GB, US-WA]           # ISO 3166-1, or -2 for a part of one
            to:
              weighted:
                - weight: 90    # required
                  to: eu-west   # required
                - {weight: 10, to: {failover: [us-east, eu-west]}}
          - continents: [EU]    # AF, AN, AS, EU, NA, OC, SA
            to:
              sticky:           # by lot, and for each client always the same
                among: [eu-west, us-east]    # required; or weights, in either form. A lost region moves its
                                # own clients only, and its return only those
                prefix:         # clients of one network are one client
                  ipv4: 24      # default: 24; 1 to 32
                  ipv6: 56      # default: 56; 1 to 128
                salt: portal    # services with the same text bind clients alike; default: its own name
        default: {nearest: [eu-west, us-east]}   # required; for all others, and the last that is tried. By
                                # great circle to each region's `location`; in this order for clients whose
                                # location is unknown
    ecs: true                   # use the client subnet that resolvers send (RFC 7871): true (default), or
                                # false: use the resolver's own address
    answers:
      eu-west: {cname: www.dev}              # stands alone: all regions give a CNAME, or none does
      us-east: {cname: www.example.net.}
  petstore:
    names: [petstore.gtm.example.com]
    policy: {failover: [eu-west, us-east]}
    switched_by: workflow       # its writer moves with the workflow: health alone must not move clients
    answers: {eu-west: {a: [192.0.2.20]}, us-east: {a: [198.51.100.20]}}
    failback: manual            # an operator, or a workflow; the default with switched_by: workflow

workflows:                      # default: none
  - file: workflows/reference.yaml           # required; that file explains its own keys
    when:                       # the flip that starts it, in mode `act`, or a list of such; default: only a
                                # person starts it. Entries with the same `file` are one workflow
      region: eu-west           # required; this region …
      turns: [no_quorum, unreachable]        # required; … turns one of: degraded, no_quorum, unreachable; or
                                # healthy, but no workflow starts both on a loss and on a return
      for: 10s                  # required; … and stays so this long
      cooldown: 1h              # to a region that was left less than this ago nothing moves back by itself: a
                                # person is asked; default: 1h; 0s to 168h
    activate: us-east           # region to move to; default: the other of two, or the first fit one of the
                                # policy that is dialled
    deactivate: eu-west         # region to leave; default: the one that flips
    parameters: {percent: 80}   # other values of the workflow's parameters than its own; default: none
  - file: workflows/petstore-failover.yaml   # no `when`: `pointsman workflow run` starts it, and besides:
    webhook:                    # other programs: POST /v1/workflows/petstore-failover/run (docs/workflows.md)
      token: {credential: start-failover}    # required; a secret, which they show as a bearer token
  - file: workflows/catalogue-away.yaml
    parameters: {service: storefront}
    schedule:                   # the clock, in mode `act`; one or a list. All of this must hold
      from: eu-west             # required; the region to leave
      to: us-east               # the region to move to; default: as above
      at: ["10:00"]             # required; times of the day
      zone: Europe/Berlin       # by the clock of this place; default: UTC
      weekdays: [mon, tue, wed, thu, fri, sat, sun]      # default: every day
      days: [1-7]               # days of the month; with [mon] it is the first Monday; default: all
      except: [2026-12-20/2027-01-06, 2027-11-26]     # dates on which it does not start; default: none
      drill:                    # only a drill, for `percent` of the clients; default: the workflow in earnest
        percent: 1              # default: 1; 1 to 50
        whole: false            # true, instead of `percent`: the workflow runs, and runs back at the end;
                                # default: false
        lasts: 15m              # default: 15m

# Agents that carry out stages on other machines (`runs_on` in a workflow file): `pointsman agent run`, or one
# of your own (docs/agents.md). Default: none.
agents:
  in-eu-west:
    url: "https://ops.eu.example.com:8054"   # required; where it takes calls
    ca: tls/agents-ca.pem       # PEM file of the CA that signed its certificate; default: the system's roots
    token: {credential: agents} # required; a secret, which it wants to see as a bearer token
  in-us-east:                   # one or more that share a topic, instead of `url` and `token`
    kafka:                      # carries the calls
      brokers: ["kafka-1.example.net:9092", "kafka-2.example.net:9092"]    # required; host:port
      topic: pointsman.calls    # required; it must be there
      user: pointsman           # for SASL; `password`, `mechanism` and `tls` as for clusters
      password: {file: secrets/kafka}
      mechanism: scram_sha_512
      tls: {ca: tls/kafka-ca.pem}
    etcd:                       # decides who carries a call out, and keeps the result
      endpoints: ["https://etcd-1.example.net:2379", "https://etcd-2.example.net:2379"]    # required
      prefix: /pointsman-agents/               # what all keys begin with; default: this one; not below that
                                # of `store: etcd`
      tls: {ca: tls/etcd-ca.pem}               # as for clusters
      username: pointsman-agents               # default: none; with a password only
      password: {file: secrets/etcd-agents}
    carries: [capacity, database, exec, http, notify, update, wait]  # such stages go to it without a
                                # `runs_on`; any agent may have this, one for each kind; default: none

# Names that workflow files use for things named otherwise here; one of the three at least.
aliases:
  petstore-region-a:
    cluster: petstore-db        # a cluster …
    region: eu-west             # … in this region; or a region alone
  petstore.example.com:
    service: petstore           # a service

channels:                       # whom `notify` stages tell, and all questions to operators; default: none
  on-call:
    webhook:                    # gets a POST of JSON whose `text` is the message
      url: {file: secrets/on-call-url}       # required; a text or a secret
      headers: {x-team: sre}    # more headers: texts or secrets; default: none
  chat:
    slack: {url: {file: secrets/slack-url}}  # required; an incoming webhook; a text or a secret
  pager:
    pagerduty:                  # each execution is an incident, which ends with it
      key: {file: secrets/pagerduty}         # required; integration key (Events API v2); a text or a secret
      url: "https://events.eu.pagerduty.com/v2/enqueue"   # default: https://events.pagerduty.com/v2/enqueue
  mail:
    mail:
      server: "mail.example.com:587"         # required; host:port
      tls: starttls             # starttls (default), always (port 465), or never
      username: pointsman       # default: no login
      password: {file: secrets/mail}         # a secret; required with `username`
      from: pointsman@example.com            # required
      to: [on-call@example.com] # required

traces:                         # gets each execution as a trace when it is over (OpenTelemetry: OTLP over
                                # HTTP, as JSON); default: none. Who carries out a stage is told its span, in
                                # `traceparent` or TRACEPARENT
  url: "http://127.0.0.1:4318/v1/traces"     # required; a text or a secret
  headers: {authorization: {file: secrets/traces}}      # more headers: texts or secrets; default: none

store:                          # where state is kept; the default is this one
  embedded:                     # files of this site's own
    path: ../state              # directory; default: $STATE_DIRECTORY, without that `state` beside this file
  etcd:                         # where the sites agree on orders and workflows; default: each decides alone,
                                # and with several sites no workflow may move a writer
    endpoints:                  # required; every member
      - https://etcd-1.example.net:2379
      - https://etcd-2.example.net:2379
    prefix: /pointsman/         # what all keys begin with; default: this one
    tls:                        # as for clusters; default: the system's certificate authorities
      ca: secrets/etcd-ca.pem
      cert: secrets/etcd-client.pem
      key: secrets/etcd-client.key
    username: pointsman         # default: none; with a password only
    password: {file: secrets/etcd-password}
    lease: 5s                   # a site that is silent for this long leads no more; default: 5s; 2s to 60s
    compaction:                 # lets the leader compact the history of the whole etcd cluster, for all of
                                # its clients; default: none, and etcd must compact itself (docs/sites.md)
      retain: 1h                # required; how much history is kept; at least 2s
    secret: {file: secrets/sites}              # encrypts the keys of signed zones, which the sites then
                                # share; the same at all of them (openssl rand -hex 32); default: none, and an
                                # operator copies key files
