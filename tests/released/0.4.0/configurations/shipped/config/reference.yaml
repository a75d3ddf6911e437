# Every configuration key, with its meaning, unit, default and range.
# This file is for looking things up. To start a configuration, copy config/pointsman.yaml.
#
# Only `version`, `mode`, `site` and `listen` are required at the top level. An unknown key is an error.
# durations   always with a unit: 250ms, 30s, 1m30s, 2h, 72h, 14d (24h each)
# paths       relative paths start from the directory of this file
# names       of sites, regions, clusters, services, channels: up to 63 letters, digits, `-`, `_`, `.`
# secrets     given by reference, and read on each use:
#               {file: PATH}        a file; one trailing newline is ignored
#               {env: NAME}         an environment variable of the daemon
#               {credential: NAME}  a systemd credential (LoadCredential=)

version: 1                      # required; format version, always 1
mode: act                       # required; observe: only run checks · answer: also serve DNS · act: also run
                                # workflows

site:                           # required; the location of this daemon
  name: fra1                    # required, unless given by `--site fra1` or POINTSMAN_SITE=fra1; appears in
                                # logs, metrics and the journal
  location:                     # for display only; default: none
    latitude: 50.11             # degrees, -90 to 90, north is positive
    longitude: 8.68             # degrees, -180 to 180, east is positive
  probes_max: 8192              # maximum of concurrent probes; further probes wait, which delays detection;
                                # `check` warns if that can happen; default: 8192; 1 to 100000
sites: [fra1]                   # all sites that share this file, including this one; default: only this site

# With several sites, `sites` can be a mapping with the settings that differ at each site. `region` is the
# region that a site is in; the site has no vote on the loss of that region.
#
# sites:
#   fra1: {region: eu-west, listen: {http: "192.0.2.1:8053"}}
#   nyc1:

# `evidence` sets how many sites must see a region as lost before a workflow starts.
#
# evidence:
#   sites: 2                    # default: more than half of all; 2 to all

listen:                         # required; addresses to listen on
  dns: ["127.0.0.1:5353", "[::1]:5353"]      # required; address:port, each for both UDP and TCP; [] for none
  tls: []                       # DNS over TLS (RFC 7858), such as ["0.0.0.0:853", "[::]:853"]; needs `tls:`
                                # below; default: none
  https: []                     # DNS over HTTPS (RFC 8484), HTTP/2 at /dns-query, such as ["0.0.0.0:443"]
  quic: []                      # DNS over QUIC (RFC 9250), on UDP, such as ["0.0.0.0:853"]
  proxy:                        # TCP listeners behind load balancers that use PROXY protocol version 2
                                # (HAProxy `send-proxy-v2`, dnsdist `useProxyProtocol` with `tcpOnly`);
                                # default: none
    - address: "127.0.0.1:5354" # address:port
      from: ["127.0.0.1/32"]    # required; the load balancers; other connections are closed
      carries: dns              # inner protocol: dns (over TCP), tls or https; default: dns
  http: "127.0.0.1:8053"        # address:port of the HTTP API, status page and metrics; without TLS and login
                                # unless `api.http` says otherwise; default: no HTTP
  api: null                     # address:port, such as "0.0.0.0:8443": all commands over TLS, for callers
                                # with a credential; needs `api:` below; default: off
  serving: null                 # address:port, such as "0.0.0.0:8056": tells anybody over HTTP which regions
                                # serve the services that set `publish`; default: off
  agent_check: null             # address:port, such as "0.0.0.0:8057": the same for HAProxy; default: off
  control: ../state/control.sock             # Unix socket for commands; default: control.sock in
                                # $RUNTIME_DIRECTORY, or else next to this file

# The certificate that `listen.tls`, `listen.https` and `listen.quic` require. Renewed files are used within
# seconds if they are valid.
#
# tls:
#   certificate: /etc/pointsman/server.pem     # required; PEM, the server's own certificate first
#   key: /etc/pointsman/server.key             # required; PEM; readable by the daemon, not by everybody

# Who may use `listen.api`, and for what. See docs/how-to/operate-remotely.md.
#
# api:
#   tls:                        # the certificate of `listen.api`; renewed files are used within seconds
#     certificate: /etc/pointsman/api.pem      # required; PEM, the server's own certificate first
#     key: /etc/pointsman/api.key              # required; PEM; readable by the daemon, not by everybody
#   client_ca: /etc/pointsman/clients.pem      # PEM; the CAs of client certificates; default: tokens only
#   http:                       # protection of `listen.http`
#     tls: false                # serve it over TLS, with the certificate above; default: false
#     require_login: false      # reading needs a credential with `read`; default: false
#   roles:                      # by name; everything that no role allows is denied
#     storefront:
#       allow: [read, dial, run]               # required; any of: read, drain, force, release, dial, run,
#                               # drill, approve, steer, resolve, test_readiness, override_guards, automation,
#                               # reset_updates, adopt, export_zones, read_config, reload, upgrade,
#                               # drain_site, revoke
#       services: [storefront]  # the services that its orders may affect; default: all
#       regions: [eu-west, us-east]            # the regions that its orders may affect; default: all
#       workflows: [failover]   # the workflows that it may run and steer; default: all
#     payments:
#       allow: [read, drain, release, run, approve]
#       team: payments          # instead of `services` and `workflows`: the services, workflows,
#                               # databases and channels in the included file payments.yaml; default: none
#   credentials:                # by name
#     alice-laptop:
#       person: alice           # the holder, whom the journal records; either this or `program`
#       token_sha256: "…"       # the hash that `pointsman api token` prints; or else `certificate_name`
#       expires: 2030-01-31     # a date (00:00 UTC) or a time; required for a token
#       roles: [storefront]     # required; names in `roles`
#     ci:
#       program: deploy         # the holder, if it is not a person
#       certificate_name: deploy.example.com   # a DNS, email or URI name in a certificate from `client_ca`
#       roles: [storefront]
#   sign_in_for: 8h             # how long a browser stays signed in; default: 8h; at most 7d
#   trusted_proxies: [192.0.2.0/28]            # networks whose X-Forwarded-For and -Host count; default: none
#   oidc:                       # single sign-on with OpenID Connect; default: off
#     issuer: https://id.example.com/realms/staff           # required; exactly as the provider states it
#     client_id: pointsman      # required; the name of Pointsman at the provider
#     client_secret: {file: /etc/pointsman/oidc.secret}     # required
#     ca: /etc/pointsman/provider-ca.pem       # PEM; the CAs of the provider; default: those of the system
#     scopes: [profile]         # requested in addition to `openid`; default: [profile]
#     groups_claim: groups      # the claim that lists a user's groups; default: groups
#     groups: {sre: [storefront]}              # required; names in `roles`, by group
#     persons: {alice: "248289761001"}         # the subject (`sub`) of each `person`; default: none

dns:                            # DNS server settings
  udp_threads: 2                # threads that answer UDP; default: one per processor; 1 to 256. Replies to
                                # one client socket are sent in batches (UDP segmentation offload), so a
                                # capture on this host shows them as one datagram
  tcp_connections_max: 1000     # maximum of TCP connections, and separately of TLS, HTTPS and QUIC
                                # connections together; at the limit, the longest idle connection is closed;
                                # default: 1000; 1 to 100000
  tcp_connections_per_client_max: 20         # per IPv4 address or IPv6 /64; further connections are refused;
                                # default: 20; 1 to 100000
  tcp_idle: 10s                 # an idle connection is closed after this long; default: 10s
  open_after: 10s               # longest wait for the first check results before DNS is served; default: 10s
  # The keys above need a restart. The rest of `dns` can be reloaded.
  shutdown_delay: 0s            # after SIGTERM, report "not ready" and keep answering for this long;
                                # default: 0s; at most 5m
  announce_after: 30s           # anycast: after a start, a drain or a fault, the site is a last resort for
                                # this long; default: 30s; at most 5m
  missing_name: unknown         # if the name of a check's target has no address: unknown (default) changes
                                # nothing · fail fails the check while all names of another region resolve
  resolvers: ["127.0.0.1:53"]   # resolve alias targets and DS records, tried in order; at most 3; default
                                # port: 53; default: those of /etc/resolv.conf
  nsid: fra1                    # returned to queries that request it (RFC 5001); default: none
  chaos:                        # TXT records of class CHAOS (RFC 4892); omitted ones are REFUSED
    id: fra1                    # id.server and hostname.bind
    version: pointsman          # version.server and version.bind
  cookies:                      # DNS cookies (RFC 7873, RFC 9018) prove that a client's address is not forged
    handling: offer             # offer: send a cookie to clients that send one, and exempt those that return
                                # it from rate limiting · require: a UDP query without a cookie gets BADCOOKIE
                                # or a truncated reply · off: for an address shared with servers that lack the
                                # secret; default: offer
    secrets:                    # 32 hexadecimal digits each (openssl rand -hex 16), identical at all sites of
                                # an anycast address; the first creates cookies and all are accepted, which
                                # allows rotation; at most 3; read again on reload; default: a new random
                                # secret at each start
      - file: secrets/cookie
      - env: POINTSMAN_COOKIE_BEFORE
  unverified_udp_max: 1232      # longer UDP answers to clients without a valid cookie are truncated;
                                # default: 1232; 512 to 1232
  rate_limit:                   # response rate limiting (RRL) for UDP; default: no limit
    responses_per_second: 200   # required; per kind of answer, name and client network; 1 to 1000000
    all_per_second: 2000        # all answers to one network; default: 10 × responses_per_second
    slip: 2                     # every Nth withheld reply is sent truncated instead, so that a real client
                                # can retry over TCP; default: 2; 0 (never) to 100
    window: 15s                 # longest time that a network stays limited after its rate drops; default: 15s
    ipv4_prefix: 24             # prefix length of an IPv4 client network; default: 24; 8 to 32
    ipv6_prefix: 56             # the same for IPv6; default: 56; 16 to 128
    exempt: ["192.0.2.0/24"]    # networks without limit; default: none
  dnstap:                       # copies of answers for a dnstap receiver; default: none
    socket: /run/dnstap.sock    # required; the receiver's Unix socket
    one_in: 100                 # every Nth answer is copied; default: 1; 1 to 1000000
  count_answers:                # counts answers by service and region, for metrics and the status page; `{}`
                                # counts all services; default: off
    services: [storefront]      # the services to count; default: all
    series_max: 1000            # most Prometheus series, one per service and region; later services are added
                                # up by region as service="(other)"; default: 1000; 0 to 1000000
  signatures_per_second: 10000  # online signatures per thread, for nonexistent names and wildcard matches;
                                # above that, clients are sent to TCP; default: 10000; 1 to 1000000

follow: false                   # true: reload automatically when this file, an included file, a workflow or
                                # a zone file changes; default: false
reload_guard:                   # stops harmful changes (docs/how-to/change-the-configuration.md)
  enforce: true                 # true: refuse them; default: false, which warns and alerts
  strict: true                  # true: all kinds of hazards count, such as lost triggers or checks;
                                # default: false, which only warns of those
  max_removed_percent: 30       # share of the names that a change may affect; default: 30; 0 to 100
  min_names: 10                 # fewer names, or fewer new warnings, are no hazard; default: 10

zones:                          # the zones, with their static records; default: none
  - name: gtm.example.com       # required; the apex
    file: zones/gtm.example.com.zone         # a zone file (RFC 1035); required without `name_servers`; at
                                # most 1 GiB, each line at most 1 MiB
    views:                      # split horizon: network label from `geo.networks` → file; the first matching
                                # view applies; default: none
      office: zones/gtm.example.com.office.zone  # only the record sets that differ, and no SOA record
    dnssec:                     # signs the zone; `dnssec: {}` uses all defaults; default: not signed
      algorithm: ecdsap256sha256             # ecdsap256sha256 (default) or ed25519
      keys: ksk_zsk             # csk: one combined key (default); ksk_zsk: separate key-signing and
                                # zone-signing keys
      directory: ../state/keys/gtm.example.com   # key files; default: keys/ZONE in the state directory. A
                                # single site generates keys at startup. With several sites, run
                                # `pointsman keys generate` at one, and share the keys through
                                # `store.etcd.secret` or by copying them
      lifetime:                 # time until automatic rollover; default: never, but 90d for a zsk
        ksk: 730d               # also applies to a csk; the parent's DS record must then be changed
        zsk: 90d
      signature:
        validity: 14d           # validity of a new signature; default: 14d; 10s to 366d
        refresh: 5d             # re-sign when less than this remains; default: 5/14 of `validity`; 1/20 to
                                # 3/4 of it
      dnskey_ttl: 1h            # TTL of DNSKEY, CDS and CDNSKEY; default: 1h; 1s to 30d, like the times below
      max_ttl: 1d               # longest TTL in the zone, including TTLs that may still be cached from before
                                # it was signed; a longer TTL is an error; default: 1d
      propagation: 5m           # until every server of the zone has a change; default: 5m
      safety: 1h                # added to each wait of a rollover; default: 1h
      parent:
        servers: ["192.0.2.53", "192.0.2.54:53"]   # all servers of the parent zone. Once all have the new DS
                                # record, a rollover continues automatically. Without this key, run
                                # `pointsman keys ds-seen`; DS records are then only compared with the keys,
                                # through `dns.resolvers`. `servers: []` disables the comparison
        ds_ttl: 1d              # TTL of that DS; default: 1d
        propagation: 1h         # until all of the parent's servers have a change; default: 1h
        every: 1h               # how often the parent is queried; default: 1h; 1s to 24h
  - name: apps.example.org      # a zone that has only the names of services
    name_servers:               # instead of `file`: the name of each server → its addresses, if that name is
                                # inside the zone. The SOA record is generated, and names the first server
      ns1.apps.example.org: [192.0.2.53, "2001:db8::53"]
      ns.example.net: []
    watch_name_servers: false   # true: asks the zone's other name servers for the SOA record, and reports one
                                # that stays silent; default: true if this site listens on port 53 and every
                                # name server is named after a site
  - name: example.net           # a zone that secondary servers transfer
    file: zones/example.net.zone
    follow: true                # reload the zone automatically when its file or an included file changes;
                                # default: false
    serial: increment           # keep: use the file's serial until the zone accepts a dynamic update
                                # (default, and the only choice for a signed zone) · increment: add one for
                                # each change (default for a transferred zone without a file) ·
                                # unixtime: the time of the change. Counting starts one above
                                # the file's serial, and a higher serial in the file takes precedence
    primary: fra1               # the site that counts the serial and serves transfers; required with several
                                # sites, unless `serial` is keep or the sites share a store. In those cases
                                # all sites serve transfers, with identical records for each serial
    updates:                    # dynamic updates (RFC 2136) over UDP, TCP and TLS; default: none are allowed
      allow:                    # who may change what; an entry names a key, a prefix, or both
        - key: acme.example.org              # signed with this key, one of `keys`
          prefix: 192.0.2.0/24  # from this network; without a key only over TCP and TLS
          names: ["_acme-challenge.*"]       # absolute or relative to the zone; `@` is the apex, and `*`
                                # matches any characters, including dots; default: all names
          types: [TXT]          # default: all but SOA, NS and DS
    transfer:                   # AXFR, IXFR and NOTIFY, over TCP and, with `listen.tls`, TLS 1.3 (RFC 9103);
                                # default: none are allowed
      allow:                    # who may transfer the zone; all conditions of an entry must match; at most
                                # 256
        - prefix: 192.0.2.0/24  # from this network
          key: secondary.example.org         # signed with this key, one of `keys`
      notify:                   # servers to notify of each new version and at startup; at most 256
        - address: "192.0.2.53:53"           # required; default port: 53
          key: secondary.example.org         # signed with this key; default: not signed
      dynamic_names: leave_out  # how service names are transferred; required if the zone has any. leave_out:
                                # not at all · current_answer: every record that a client may currently get,
                                # with the TTL `ttl.min`. Each flip then makes a new version, so
                                # `serial: keep` is not allowed. If no region is fit and `all_down` is
                                # servfail or nodata, all regions are transferred
      unsigned: false           # true: transfer a signed zone without signatures, to servers that sign it;
                                # false (default): a signed zone is not transferred

keys:                           # TSIG keys (RFC 8945), read at startup and on reload; default: none
  secondary.example.org:        # the key's name, identical on both sides
    algorithm: hmac-sha256      # required; hmac-sha256, hmac-sha384 or hmac-sha512; for older clients
                                # hmac-sha1 or hmac-md5
    secret: {credential: secondary}          # required; in Base64, as `tsig-keygen` prints it
  acme.example.org: {algorithm: hmac-sha256, secret: {credential: acme}}

geo:                            # client location data, which location-based policies need; changed files are
                                # loaded automatically; default: none
  databases:                    # .mmdb files such as GeoIP2 or GeoLite2 Country, City and ASN; later files
                                # take precedence; at most 16
    - ../tests/geoip/GeoLite2-City-Test.mmdb
    - ../tests/geoip/GeoLite2-ASN-Test.mmdb
  networks: [networks.txt]      # files with lines like `192.0.2.0/24 label  # comment`; each file gives a
                                # client the label of its longest matching prefix; at most 16
  latency: latency.map          # the map that `fastest` follows, written by `pointsman latency build`. A
                                # missing or invalid file is only a warning; default: none
  check_every: 5s               # how often the files are polled; a change is loaded after two polls;
                                # default: 5s; 100ms to 24h

defaults:                       # values for keys that are left out
  check:                        # defaults for all checks and clusters
    interval: 5s                # from the start of one probe to that of the next; default: 5s; 50ms to 1h
    timeout: 2s                 # a slower probe fails; default: 2s (`postgres` and `mysql` clusters: 4s); at
                                # most the interval; an inherited timeout is lowered to the interval
    rise: 3                     # consecutive passes that make a failed check pass; default: 3; at least 1
    fall: 2                     # consecutive failures that make a passing check fail; default: 2; at least 1
    retry_interval: 300ms       # delay after a result that contradicts the verdict, until `fall` or `rise` is
                                # reached; default: 300ms, but the interval for an explicitly set `rise` or
                                # `fall`; 50ms (canaries: 1s) to the interval
    error_limit: 20%            # services that follow health leave a region while this share of a check's
                                # last 30 probes has failed; 10% to 50%, or none; not for clusters and pools;
                                # default: none
    hold_connection: true       # keeps the last connection of HTTP and gRPC probes open, and probes at once
                                # when the server closes it; default: true; needs early probes
    jitter: 5%                  # shortens each interval at random by up to this percentage or duration;
                                # default: 5%; at most half the interval. For batching, a probe may also start
                                # up to 2% of the interval early, at most 20ms
    source: ["192.0.2.9", "2001:db8::9"]     # local source address of probes, at most one per family; if it
                                # is unavailable, the check is unknown; default: chosen by the system

# Stateful systems. Regions' layers refer to them by name, and database stages move their primary.
# docs/reference/systems.md has each system's permissions and rules.
clusters:
  sessions:
    etcd:                       # etcd 3.4 or later, over its JSON gateway; a member is a base URL
      inside:                   # one group of voters per region: region → all its members; at most 32; fewer
                                # than three voters or an even number gives a warning
        eu-west: ["https://10.1.0.1:2379", "https://10.1.0.2:2379", "https://10.1.0.3:2379"]
        us-east: ["https://10.2.0.1:2379", "https://10.2.0.2:2379", "https://10.2.0.3:2379"]
      tls:                      # for https members
        ca: tls/etcd-ca.pem     # trusted CAs, PEM; default: the system's roots
        cert: tls/etcd.pem      # client certificate, PEM; default: none; only together with `key`
        key: tls/etcd-key.pem   # its key, PEM
      username: pointsman       # with `password`, if etcd has authentication; default: the client
                                # certificate's common name
      password: {credential: etcd}           # a secret; default: none
      interval: 5s              # between rounds; default: defaults.check
      timeout: 2s               # for each member's response; default: defaults.check
      rise: 3                   # consecutive passes that make the cluster pass in a region's layer; default:
                                # defaults.check
      fall: 2                   # consecutive failures that make the cluster fail in a region's layer;
                                # default: defaults.check
      retry_interval: 300ms     # delay after a result that contradicts the verdict; default: defaults.check
      hold_connection: true     # probes at once when a member closes the last connection; default:
                                # defaults.check, but postgres, mysql, galera, mysql_gr and redis hold a
                                # session only if set here
      jitter: 250ms             # shortens each interval at random by up to this percentage or duration;
                                # default: defaults.check
      source: 192.0.2.9         # local source address of probes; default: defaults.check
      time_to_truth: 5s         # the cluster is lost after this long without a leader; the default depends on
                                # the system (docs/reference/systems.md)
      linearizable_timeout: 8s  # timeout of the quorum probe; default: 8s; not below `timeout`
      silent_means: unknown     # result if no voter responds while lower layers pass: unknown (default;
                                # changes nothing) or no_quorum
  petstore-db:
    postgres:                   # one primary, streaming standbys; config/pointsman.yaml has the role's
                                # grants. A member is a connection string with host and user, and optionally
                                # port (5432), dbname (postgres) and sslmode (disable). As in psql, allow,
                                # prefer, require and verify-ca do not verify the server's name. List a
                                # region's members in order of promotion
      across:                   # one group that spans regions: region → its members; use either this or
                                # `inside`
        eu-west: ["host=db1.example.com port=5432 user=pointsman dbname=postgres sslmode=verify-full"]
        us-east: ["host=db2.example.com port=5432 user=pointsman dbname=postgres sslmode=verify-full"]
      password: {credential: petstore-db}    # of that user, a secret; default: none is sent
      ca: tls/db-ca.pem         # trusted CAs, PEM; default: with verify-ca and verify-full, the system's
                                # roots, and the name is verified; otherwise any certificate is accepted
      cert: tls/pointsman.pem   # client certificate, PEM, also used by workflows; default: none
      key: tls/pointsman.key    # its key, PEM
      lag:                      # lag limit for regions whose `replication` layer names the cluster;
                                # default: no limit, but replication must be running. Systems that report no
                                # lag reject this key
        max: 16MiB              # required; bytes for PostgreSQL, Patroni and Redis; time (10s) for MongoDB;
                                # entries (1000) for etcd, Consul, Nomad, Vault, Galera and Group Replication
        for: 30s                # a region that was behind must stay within `max` for this long; default: 30s
      interval: 5s              # between rounds; the probe timing keys default to defaults.check
      timeout: 2s
      rise: 3
      fall: 2
      time_to_truth: 10s        # the cluster is lost after this long without a primary; default: 10s, and 45s
                                # while Patroni can elect another server in the primary's region
      silent_means: no_quorum   # no_quorum: a silent primary that no standby hears is lost; unknown: it
                                # never is. By default, an operator confirms the loss unless a guard has
                                # stopped the primary
      patroni:                  # Patroni manages and promotes the servers; `{}` uses all defaults;
                                # default: no Patroni
        spans_regions: false    # true: one Patroni cluster spans all regions, and `unreachable_writer` and
                                # the two `maximum_lag` keys do not apply; default: false, one cluster per
                                # region
        port: 8008              # of its REST API, on each server's host; default: 8008
        user: pointsman         # with `password`: the login of `restapi.authentication`; default: none
        password: {credential: patroni}
        tls: {ca: tls/patroni-ca.pem}          # enables HTTPS; default: plain HTTP
      crashing_writer: alert    # if the primary is down 3 times in 5 min, for 20s in total: alert (default)
                                # notifies the channels · fail_over also makes its region no_quorum
      unreachable_writer: ask   # if the old primary cannot be reached for fencing: ask (default) waits for
                                # approval · promote continues, so two servers may be writable for a while. It
                                # still asks if the loss exceeds the next two limits, or while a standby
                                # receives data from the old primary
      maximum_lag_on_failover: 1MiB     # WAL that may be lost, as in Patroni; default: 1MiB
      maximum_lag_time_on_failover: 10s # time span of writes that may be lost; default: 10s. If the primary
                                # was not observed for longer, the loss is unknown
      application:              # the clients that a fence blocks
        roles: [app]            # roles that lose LOGIN; default: all login roles except superusers,
                                # replication roles, `readers` and Pointsman's role
        readers: [reports]      # roles that only read, and keep LOGIN during a move; default: none
        proof:                  # test login that must be refused after fencing; default: some of `roles`
          user: app             # required; one of the fenced roles
          password: {file: secrets/app}      # a secret; default: none is sent
        database: petstore      # where applications log in; default: the member's dbname
  invoices-db:
    postgres:                   # without Patroni
      across: {eu-west: ["host=10.1.0.19 user=pointsman"], us-east: ["host=10.2.0.19 user=pointsman"]}
      monitor:                  # the login of the checks, so that a witness needs no other one;
                                # default: the login of the workflows
        user: pointsman_monitor # required; a role with pg_read_all_stats, which no fence shuts out
        password: {file: secrets/monitor}    # a secret; default: none is sent
      heartbeat:                # checks commit on the primary, to find a disk that is full or hangs;
                                # default: they only read
        user: pointsman_heartbeat            # required; an ordinary role, also in `application.roles`
        password: {file: secrets/heartbeat}  # a secret; default: none is sent
      replication: asynchronous # asynchronous (default) · synchronous makes commits wait for a standby
                                # in another region while one keeps up, so that a failover loses none;
                                # needs `store.etcd`
      without_synchronous_standby: ask  # if no synchronous standby can follow a new primary: ask (default)
                                # refuses a planned move, and waits for approval in a failover · commit
                                # empties synchronous_standby_names until a standby has caught up
      ignore_operator: false    # true moves the primary by SQL even if a Kubernetes operator seems to manage
                                # the servers, and may undo that; default: false
  refunds-db:
    postgres:                   # under CloudNativePG, with the address of the `rw` service in each region
      across: {us-east: ["host=10.2.0.29 user=pointsman"]}
      cloudnative_pg:           # the primary moves through the objects of this topology; default: none
        us-east: databases/refunds  # namespace and name of the Cluster in the region's `kubernetes`
  managed-db:
    postgres:                   # a managed service: Amazon RDS, Cloud SQL or Azure Database for PostgreSQL
      across: {eu-west: ["host=10.1.0.39 user=pointsman"], us-east: ["host=10.2.0.39 user=pointsman"]}
      promote_with: [managed/promote-rds.sh]  # the program, with arguments, that asks the provider to
                                # promote a replica; default: SQL promotes it
      provider_roles: [rdsadmin]  # the provider's own roles, which a fence ignores; default: none
  reports-db:
    postgres:                   # an independent primary in each region: monitored, but never moved by a
                                # workflow
      inside: {eu-west: ["host=10.1.0.9 user=pointsman"], us-east: ["host=10.2.0.9 user=pointsman"]}
  locks:
    etcd:                       # one etcd across regions: a region cut off from its quorum is withdrawn
      across:
        eu-west: ["http://10.1.0.4:2379", "http://10.1.0.5:2379"]
        us-east: ["http://10.2.0.4:2379"]
  orders:
    rabbitmq:                   # RabbitMQ 3.10 or later: quorum queues, over its management API
      inside: {eu-west: ["https://10.1.0.7:15671", "https://10.1.0.8:15671", "https://10.1.0.9:15671"]}
      interval: 15s             # as with etcd; `timeout` defaults to the interval, because the API takes 5 s
                                # (from 3.13: 10 s) while a node hangs
      user: pointsman           # required; with the tag `monitoring`
      password: {file: secrets/rabbitmq}     # required; a secret
      tls: {ca: tls/rabbitmq-ca.pem}         # `ca`, `cert` and `key` for https
      vhost: shop               # only queues of this virtual host; default: all that the user can see
      queues: ["orders.*"]      # only these queues; a trailing `*` is a wildcard; default: all
      parts_lost_max: 10%       # number or percentage of queues that may be lost before the cluster is lost;
                                # up to this, it is `degraded`; default: 10%
      publish:                  # quorum probe: a confirmed publish over AMQP; default: none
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
      mechanism: scram_sha_512  # or scram_sha_256, or plain, which sends the password and so needs `tls`;
                                # default: plain
      tls: {ca: tls/kafka-ca.pem}            # enables TLS, with `ca`, `cert` and `key`; default: clear text
      topics: ["orders.*"]      # only these topics; a trailing `*` is a wildcard; default: all
      parts_lost_max: 10%       # number or percentage of partitions that may lack a leader or in-sync
                                # replicas before the cluster is lost; default: 10%
  registry:
    consul:                     # Consul servers (not client agents)
      inside:                   # base URLs of their HTTP API
        eu-west: ["https://10.1.0.6:8501", "https://10.1.0.7:8501", "https://10.1.0.8:8501"]
      token: {credential: consul}            # ACL token, a secret, with agent:read, and key:read on
                                # `pointsman`; default: none
      tls: {ca: tls/consul-ca.pem}           # `ca`, `cert` and `key` for https
      linearizable_timeout: 8s  # for a read through the leader; default: 8s; not below `timeout`
      time_to_truth: 12s        # the cluster is lost after this long without a leader; default: 12s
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
      tls: {ca: tls/nats-ca.pem}             # for https monitoring ports and for the client port below; keys
                                # as with etcd
      publish:                  # quorum probe: an acknowledged message; default: none
        subject: pointsman.probe             # required; subject of a replicated stream that keeps few
                                # messages
        port: 4222              # client port of every server; default: 4222
        tls: after_info         # of the client port; `first` where the server has `handshake_first`;
                                # default: none
        user: pointsman         # default: none
        password: {credential: nats}         # of that user, a secret; default: none
        token: {credential: nats-token}      # instead of both, a secret; default: none
      streams_lost_max: 10%     # number or percentage of replicated streams that may lack a majority;
                                # default: streams are not checked
      linearizable_timeout: 5s  # for that message; default: 5s; not below `timeout`
      time_to_truth: 15s        # default: 15s
  ledger:
    raft_http:                  # any system that elects a leader and reports it in JSON
      inside: {eu-west: ["https://10.1.0.31:9000", "https://10.1.0.32:9000", "https://10.1.0.33:9000"]}
      path: /raft/status        # required; requested from every member
      body: "{}"                # sent with POST; default: none, GET
      expect: ledgerd           # text that the response must contain, to identify the server;
                                # default: anything
      pointers:                 # JSON pointers (RFC 6901) into the response
        leader: /leader         # required; the leader's name; missing, null, "" or 0 means no leader
        member: /id             # the member's name, in the same form as `leader`; without it, a leader counts
                                # after `time_to_truth`
        term: /term             # this pointer and those below are optional
        index: /commit_index
        applied: /applied_index
        cluster: /cluster
        learner: /learner       # true: no vote
        voter: /voter           # false: no vote
      token: {credential: ledger}            # a bearer token, a secret; default: none
      tls: {ca: tls/ledger-ca.pem}           # `ca`, `cert` and `key` for https
      linearizable:             # quorum probe: a request that needs a quorum; default: none
        path: /read?consistent  # required
        body: "{}"              # sent with POST; default: none, GET
        status: [200]           # codes or ranges that prove a quorum; default: 200
        expect: revision        # text that the response must also contain; default: anything
        no_quorum: no leader    # text in the response that means quorum loss; default: none
      linearizable_timeout: 8s  # default: 8s; not below `timeout`
      time_to_truth: 15s        # default: 15s
  catalogue:
    opensearch:                 # OpenSearch; `elasticsearch:` has the same keys (version 7 or later)
      inside:                   # base URLs of the master-eligible nodes
        eu-west: ["https://10.1.0.41:9200", "https://10.1.0.42:9200", "https://10.1.0.43:9200"]
      user: pointsman           # needs the monitor privilege; default: no login
      password: {credential: search}         # of that user, a secret
      tls: {ca: tls/search-ca.pem}           # `ca`, `cert` and `key` for https
      indices: ["orders*"]      # only these indices; a trailing `*` is a wildcard; default: all
      parts_lost_max: 10%       # number or percentage of shards that may lack a primary before the cluster is
                                # lost; default: 10%
      proof_index: pointsman    # quorum probe: this index's mapping is changed; default: none
      linearizable_timeout: 8s  # for that change; default: 8s; not below `timeout`
      time_to_truth: 75s        # default: 75s
  products:
    elasticsearch:              # Elasticsearch 7 or later
      inside: {eu-west: ["https://10.1.0.51:9200", "https://10.1.0.52:9200", "https://10.1.0.53:9200"]}
      api_key: {credential: products}        # instead of `user` and `password`; a secret, the key's `encoded`
                                # value
  secrets:
    vault:                      # Vault with integrated storage
      inside:                   # base URLs of every node
        eu-west: ["https://10.1.0.61:8200", "https://10.1.0.62:8200", "https://10.1.0.63:8200"]
      token: {credential: vault}             # quorum probe: writes to this token's cubbyhole; default: none
      tls: {ca: tls/vault-ca.pem}            # `ca`, `cert` and `key` for https
      linearizable_timeout: 8s  # for that write; default: 8s; not below `timeout`
      time_to_truth: 20s        # default: 20s
  jobs:
    nomad:                      # Nomad servers
      inside:                   # base URLs of every server
        eu-west: ["https://10.1.0.71:4646", "https://10.1.0.72:4646", "https://10.1.0.73:4646"]
      token: {credential: nomad}             # an ACL token with `agent:read`; default: none is sent
      variable: pointsman       # quorum probe: this variable is written (Nomad 1.4 or later); default: none
      tls: {ca: tls/nomad-ca.pem}            # `ca`, `cert` and `key` for https
      linearizable_timeout: 8s  # for that write; default: 8s; not below `timeout`
      time_to_truth: 6s         # default: 6s
  orders-db:
    galera:                     # MariaDB Galera, Percona XtraDB Cluster
      across:                   # region → "host:port" of its members
        eu-west: ["db1.eu.example.com:3306", "db2.eu.example.com:3306"]
        us-east: ["db1.us.example.com:3306", "db2.us.example.com:3306"]
      arbitrators: 1            # voters without data (garbd) in each group, which are not probed; default: 0
      user: pointsman           # required; needs SUPER only for a `bootstrap` stage
      password: {credential: orders-db}      # a secret; default: none is sent
      tls: {ca: tls/db-ca.pem}  # enables TLS; `{}` uses the system's roots; default: clear text
      time_to_truth: 5s         # time for members to form a new primary component; default: 5s
      linearizable_timeout: 8s  # timeout of the quorum probe; default: 8s; not below `timeout`
  carts-db:
    mysql_gr:                   # MySQL Group Replication, InnoDB Cluster
      inside:
        eu-west: ["db1.eu.example.com:3306", "db2.eu.example.com:3306", "db3.eu.example.com:3306"]
      user: pointsman           # required; needs SELECT on tables of performance_schema
      password: {credential: carts-db}       # a secret; default: none is sent
      tls: {ca: tls/db-ca.pem}  # enables TLS, with `ca`, `cert` and `key`; default: clear text
      time_to_truth: 6s         # time for members to agree on a new view; default: 6s
      linearizable_timeout: 5s  # timeout of the quorum probe; default: 5s; not below `timeout`
  returns-db:
    mysql:                      # MySQL 8.0, MariaDB 10.6 and later: one primary, replicas that follow by GTID
      across:                   # region → "host:port" of its servers, in order of promotion
        eu-west: ["db1.eu.example.com:3306"]
        us-east: ["db1.us.example.com:3306"]
      user: pointsman           # required; docs/how-to/fail-over-mysql.md lists its privileges
      password: {credential: returns-db}     # a secret; default: none is sent
      tls: {ca: tls/db-ca.pem}  # enables TLS, with `ca`, `cert` and `key`; default: clear text
      lag: {max: 1000, for: 30s}             # as with postgres, in transactions
      failover_after: 10s       # for postgres, mysql and redis: how long the primary may be cut off or
                                # stalled without being replaced. It sets `time_to_truth` (otherwise 10s)
                                # and the guards' lease, and replaces the triggers' `for`
      silent_means: no_quorum   # as with postgres
      crashing_writer: alert    # as with postgres
      restarted_writer: reopen  # a primary starts read-only: keep_read_only (default) leaves it so
                                # · reopen lets it accept writes again, if no other server is ahead of it
      unreachable_writer: ask   # as with postgres
      maximum_lag_on_failover: 1000     # how many of its transactions may be lost; default: 1000
      maximum_lag_time_on_failover: 10s # as with postgres
      monitor:                  # as with postgres
        user: pointsman_monitor # required; docs/how-to/fail-over-mysql.md lists its privileges
        password: {file: secrets/monitor}    # a secret; default: none is sent
      heartbeat:                # checks commit on the primary, not in the binary log; default: only reads
        user: pointsman_heartbeat            # required; a user that `read_only` stops
        password: {file: secrets/heartbeat}  # a secret; default: none is sent
      proof:                    # an application user for test writes, which a fenced primary must refuse and
                                # the new primary must not; default: no test
        user: shop              # required
        password: {file: secrets/shop}       # a secret; default: none is sent
      replication:              # the login with which the old primary replicates from the new one;
                                # default: none, and the stage prints the command to run
        user: replica           # required; with REPLICATION SLAVE
        password: {file: secrets/replica}    # a secret; default: none is sent
  wishlists:
    cassandra:                  # Cassandra 3.0 or later; 4.1 or later detects partitions better
      across:                   # region → "host:port" (CQL) of all its nodes
        eu-west: ["c1.eu.example.com:9042", "c2.eu.example.com:9042", "c3.eu.example.com:9042"]
        us-east: ["c1.us.example.com:9042", "c2.us.example.com:9042", "c3.us.example.com:9042"]
      user: pointsman           # for PasswordAuthenticator; default: none; only together with `password`
      password: {credential: wishlists}      # a secret
      tls: {ca: tls/wishlists-ca.pem}        # enables TLS, with `ca`, `cert` and `key`; default: clear text
      keyspaces:                # required; the keyspaces to monitor, with the consistency level that clients
                                # use
        wishlists:
          level: local_quorum   # one, two, three, quorum, all, local_one, local_quorum, each_quorum, serial,
                                # local_serial; default: local_quorum
          datacenter: eu        # used for the local levels; default: that of each region's nodes
          replication: {eu: 3, us: 3}        # default: from the schema that a majority of nodes reports
      parts_lost_max: 10%       # number or percentage of token ranges that may fail the level before the
                                # cluster is lost; default: 10%
      canary:                   # quorum probe: a read through each node in turn; default: none
        table: pointsman.canary # required; keyspace and table
        column: id              # its primary key, of type int; default: id
        level: local_quorum     # consistency level of the read; default: local_quorum
      linearizable_timeout: 12s # for that login and read; default: 12s; not below `timeout`
      time_to_truth: 15s        # how long ranges may fail the level; default: 15s
  cache:
    redis_sentinel:             # Redis under Sentinels
      inside:                   # Sentinels, which vote, and servers, which have the data
        eu-west: ["sentinel://r1.example.com:26379", "sentinel://r2.example.com:26379",
                  "sentinel://r3.example.com:26379", "redis://r1.example.com:6379",
                  "redis://r2.example.com:6379"]
      master: shop              # required; the master's name in the Sentinels
      servers: {user: pointsman, password: {credential: redis}}         # default: no login
      sentinels: {password: {credential: sentinel}}                     # without `user`: default user
      tls: {ca: tls/redis-ca.pem}            # enables TLS for servers and Sentinels; default: clear text
      time_to_truth: 10s        # time allowed for a failover; default: 10s
  wish-counts:
    redis:                      # Redis 7.0, Valkey 7.2 and later: one primary and its replicas
      across:                   # region → "host:port" of its servers, in order of promotion
        eu-west: ["redis1.eu.example.com:6379"]
        us-east: ["redis1.us.example.com:6379"]
      user: pointsman           # default: the default user; permissions: docs/how-to/fail-over-redis.md
      password: {credential: redis}          # a secret; default: no login
      monitor:                  # as with postgres
        user: pointsman_monitor # required; with +info and +function|list
        password: {file: secrets/monitor}    # required; a secret
      tls: {ca: tls/redis-ca.pem}            # enables TLS, with `ca`, `cert` and `key`; default: clear text
      time_to_truth: 40s        # the cluster is lost after this long without a primary; default: 10s, plus
                                # the Sentinels' `down_after`
      silent_means: no_quorum   # as with postgres
      crashing_writer: alert    # as with postgres
      unreachable_writer: ask   # as with postgres
      maximum_lag_on_failover: 1MiB     # how much of its replication stream may be lost; default: 1MiB
      maximum_lag_time_on_failover: 10s # as with postgres
      sentinels:                # one group per region, which moves stop and start; default: none
        master: wishes          # required; the master's name in the Sentinels
        user: pointsman         # the login at the Sentinels; permissions: docs/how-to/fail-over-redis.md
        password: {credential: sentinel}     # a secret; default: no login. `tls` applies to Sentinels too
        down_after: 30s         # Sentinel's down-after-milliseconds; default: 30s
        failover_timeout: 3m    # Sentinel's failover-timeout; default: 3m
        parallel_syncs: 2       # Sentinel's parallel-syncs; default: 1 + the servers in other regions
        regions:                # required; the regions that have Sentinels
          eu-west:
            addresses: ["s1.eu.example.com:26379", "s2.eu.example.com:26379", "s3.eu.example.com:26379"]
            quorum: 2           # default: a majority of `addresses`
            auth_user: sentinel-eu           # their login at the region's servers; default: the default user
            auth_pass: {credential: sentinel}        # required; the login must work in no other region
  leaderboards:
    redis_cluster:              # Redis Cluster or Valkey Cluster
      inside:                   # every node, replicas too
        eu-west: ["c1.example.com:6379", "c2.example.com:6379", "c3.example.com:6379"]
      user: pointsman           # default: the default user
      password: {credential: redis}          # a secret; default: no login
      tls: {ca: tls/redis-ca.pem}            # enables TLS, with `ca`, `cert` and `key`; default: clear text
      parts_lost_max: 10%       # of the slots; default: 10%
      time_to_truth: 10s        # time allowed for a failover; default: 10s
  ledger-db:
    patroni:                    # PostgreSQL under Patroni
      across:                   # base URLs of the members' REST APIs
        eu-west: ["https://pg1.example.com:8008", "https://pg2.example.com:8008"]
        us-east: ["https://pg3.example.com:8008"]
      tls: {ca: tls/patroni-ca.pem}          # `ca`, `cert` and `key` for https
      time_to_truth: 45s        # Patroni's ttl + loop_wait, plus a margin; default: 45s
  orders-archive:
    mongodb:                    # a MongoDB replica set; list each shard as a separate cluster
      across:                   # all members, including arbiters and hidden members; no mongos
        eu-west: ["m1.eu.example.com:27017", "m2.eu.example.com:27017", "m4.eu.example.com:27017"]
        us-east: ["m3.us.example.com:27017"]
      set: orders               # name of the replica set; default: any
      user: pointsman           # role clusterMonitor; default: no login, and members report less
      password: {credential: orders-archive} # a secret; goes with `user`
      database: admin           # authentication database; default: admin
      mechanism: scram_sha_256  # or scram_sha_1; default: the strongest that the user has
      without_vote: ["m4.eu.example.com:27017"]  # members with `votes: 0`; default: none
      majority_writes: true     # as with w: "majority"; false: w: 1 is enough; default: true
      tls: {ca: tls/db-ca.pem}  # enables TLS, with `ca`, `cert` and `key`; default: clear text
      time_to_truth: 15s        # time allowed for an election; default: 15s
      linearizable_timeout: 5s  # for a linearizable read; default: 5s; not below `timeout`
  orders-archive-again:
    mongodb:
      inside: {us-east: ["m3.us.example.com:27017", "m5.us.example.com:27017", "m6.us.example.com:27017"]}
      mechanism: x509           # login with the client certificate, which is then required
      tls: {ca: tls/db-ca.pem, cert: tls/pointsman.pem, key: tls/pointsman.key}
  ledger-ranges:
    cockroachdb:                # CockroachDB
      across:                   # base URLs of all nodes' HTTP ports
        eu-west: ["https://c1.eu.example.com:8080", "https://c2.eu.example.com:8080"]
        us-east: ["https://c3.us.example.com:8080"]
      parts_lost_max: 10%       # number or percentage of ranges that may be unavailable before the cluster is
                                # lost; default: 10%
      tls: {ca: tls/cockroach-ca.pem}        # `ca`, `cert` and `key` for https and SQL
      sql:                      # quorum probe: an SQL read; default: none
        port: 26257             # on the same hosts; default: 26257
        user: pointsman         # required; SELECT on the table
        password: {credential: ledger-ranges}  # a secret; default: none is sent
        database: ledger        # default: defaultdb
        read: SELECT count(*) FROM canary    # required; reads a few rows that are placed like your data
        tls: true               # default: true
        timeout: 8s             # default: 8s
      time_to_truth: 15s        # default: 15s
  ledger-tablets:
    yugabytedb:                 # YugabyteDB
      across:                   # base URLs of all masters' HTTP ports
        eu-west: ["http://y1.eu.example.com:7000", "http://y2.eu.example.com:7000"]
        us-east: ["http://y3.us.example.com:7000"]
      parts_lost_max: 10%       # number or percentage of tablets that may lack a leader before the cluster is
                                # lost; default: 10%
      tls: {ca: tls/yugabyte-ca.pem}         # `ca`, `cert` and `key` for https
      timeout: 5s               # default: the interval; a master is slow while another one hangs
      time_to_truth: 12s        # default: 12s
  trolleys:
    tikv:                       # TiKV, by its placement drivers (PD)
      across:                   # base URLs of all PDs, at their client port
        eu-west: ["https://pd1.eu.example.com:2379", "https://pd2.eu.example.com:2379"]
        us-east: ["https://pd3.us.example.com:2379"]
      parts_lost_max: 10%       # number or percentage of TiKV regions that may lack a majority before the
                                # cluster is lost; default: 10%
      tls: {ca: tls/pd-ca.pem, cert: tls/pd-client.pem, key: tls/pd-client.key}    # `ca`, `cert` and `key`
                                # for https
      timeout: 4s               # default: 4s, or the interval if that is shorter; PD takes 3s to report that
                                # it has no leader
      linearizable_timeout: 8s  # timeout of the quorum probe; default: 8s
      time_to_truth: 15s        # default: 15s
  settings:
    canary:                     # any store with an HTTP API: each round writes one key and reads it back
      across:                   # the key's URL for each region, which is judged by that URL alone
        eu-west: ["https://kv.eu.example.com/v1/kv/pointsman"]
        us-east: ["https://kv.us.example.com/v1/kv/pointsman"]
      method: put               # of the write: put (default) or post; the read is a GET
      body: "{value}"           # of the write; default: just the value
      read_query: consistent    # query string of the read; default: that of the URL
      token: {credential: kv}   # sent as a bearer token; or use `user` and `password`; default: no login
      timeout: 4s               # for write and read together; a server that hangs fails after `time_to_truth`
      time_to_truth: 15s        # default: 15s
  settings-again:
    canary:
      inside: {eu-west: ["http://10.1.0.31:8080/canary"]}
      user: pointsman
      password: {file: secrets/kv}
      tls: {ca: tls/kv-ca.pem}  # `ca`, `cert` and `key` for https
  prices:
    canary_postgres:            # any server with PostgreSQL's protocol: writes and reads this site's row
      across:                   # one address per region, as with postgres; at most 8, and each is written to
        eu-west: ["host=prices.eu.example.com user=pointsman dbname=prices sslmode=verify-full"]
        us-east: ["host=prices.us.example.com user=pointsman dbname=prices sslmode=verify-full"]
      password: {credential: prices}         # of that user, a secret; default: none is sent
      ca: tls/db-ca.pem         # as with postgres
      cert: tls/pointsman.pem   # as with postgres
      key: tls/pointsman.key    # its key, PEM
      table: ops.pointsman_canary            # you create it; default: pointsman_canary
      interval: 5s              # between writes to each address; at least 1s
      time_to_truth: 15s        # how long writes may fail; default: 15s
  returns:
    canary_mysql:               # any server with MySQL's protocol: writes and reads this site's row
      inside: {eu-west: ["returns.eu.example.com:3306"]}            # host:port
      user: pointsman           # required
      password: {credential: returns}        # a secret; default: none is sent
      tls: {ca: tls/db-ca.pem}  # enables TLS, with `ca`, `cert` and `key`; default: clear text
      table: pointsman.canary   # required; with its database
  baskets:
    canary_redis:               # SET, WAIT and GET of this site's key
      inside: {eu-west: ["baskets.eu.example.com:6379"]}            # host:port
      replicas: 1               # required; replicas that must confirm the write. With 0, an isolated master
                                # always passes
      user: pointsman           # default: the default user, or no login without `password`
      password: {credential: baskets}
      tls: {ca: tls/redis-ca.pem}            # enables TLS, with `ca`, `cert` and `key`; default: clear text
      key: pointsman/canary/    # key prefix, followed by the site's name; default: pointsman/canary/
  flags:
    canary_etcd:                # a put, and a linearizable read of it
      inside: {eu-west: ["https://10.1.0.1:2379"]}                  # base URLs
      username: pointsman       # with `password`, if etcd has authentication
      password: {credential: etcd}
      tls: {ca: tls/etcd-ca.pem}
      key: pointsman/canary/    # key prefix, followed by the site's name; default: pointsman/canary/
  accounts:
    spanner:                    # a commit and a strong read of this site's row, over REST
      across: {eu-west: ["https://spanner.googleapis.com"]}         # base URLs: each region's endpoint, or a
                                # shared endpoint listed under every region
      database: projects/shop/instances/prod/databases/accounts     # required
      table: pointsman_canary   # you create it (docs/reference/systems.md); default: pointsman_canary
      service_account: {credential: spanner} # a secret with the JSON key; default: the host's account, from
                                # its metadata server
      tls: {ca: tls/spanner-ca.pem}          # `ca`, `cert` and `key` for https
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
    canary_exec:                # your own program writes and reads back; it runs like an `exec` check
      inside: {eu-west: [parcels-eu]}        # member names, passed to the program
      argv: [/usr/local/lib/checks/parcels-canary, "{member}"]      # required; the member's name replaces
                                # {member}, and is also in POINTSMAN_MEMBER
      env: {TOKEN: {credential: parcels}}    # additional variables: text or secrets
      codes: plain              # as with exec: 0 the value was read back; 1 it was not; others: unknown
  carts:
    dynamodb:                   # one item: PutItem, then GetItem with a consistent read
      across:                   # each region's own endpoint
        eu-west: ["https://dynamodb.eu-west-1.amazonaws.com"]
      region: eu-west-1         # AWS region for request signing; required if an endpoint's name does not
                                # contain it
      table: pointsman          # required; items have the keys "pointsman/SITE/REGION"
      key: id                   # the partition key's name, of type string; default: id
      access_key_id: {file: secrets/aws-id}        # required; with PutItem and GetItem on the table
      secret_access_key: {file: secrets/aws-key}   # required
      session_token: {file: secrets/aws-token}     # of temporary credentials; default: none
      tls: {ca: tls/aws-ca.pem} # `ca`, `cert` and `key` for https

# Alertmanagers whose webhooks send to POST /v1/alertmanager/NAME at `listen.http`.
# docs/reference/checks.md shows the route to configure. Default: none.
alertmanagers:
  prod:
    token: {file: secrets/alertmanager}      # required; a secret, sent as `Authorization: Bearer`
    repeat_interval: 1m         # required; as in the Alertmanager route. Checks are unknown for at least this
                                # long after a start, so keep it short; 1s to 7d
    group_interval: 30s         # the value in the Alertmanager route; default: 5m; 1s to 7d

# Failure domains that serve users.
regions:
  eu-west:
    location: {latitude: 53.35, longitude: -6.26}     # what the `nearest` policy measures distances to
    capacity: 100               # in any unit; `check` adds up capacities, and hooks receive the value
    load:                       # how much it carries now, in the unit of `capacity`, which it requires;
                                # default: none (docs/how-to/steer-by-load.md)
      prometheus:               # reads the load from Prometheus; use either this or `push`
        url: "https://prometheus.example.com/"        # required; a server, with its prefix if it has one
        query: 'sum(rate(http_requests_total{region="eu-west"}[1m]))'
                                # required; PromQL; must give exactly one series, with a value of 0 or more
        interval: 15s           # how often the server is queried; default: 15s; 50ms to 1h
        timeout: 5s             # default: 5s, or the interval if that is shorter
        bearer: {file: secrets/prometheus}            # a bearer token, a secret; default: none
        # instead: basic: {user: pointsman, password: {file: secrets/prometheus-password}}
        tls: {ca: tls/ca.pem, cert: tls/probe.pem, key: tls/probe-key.pem}
      target: 80%               # the share of `capacity` that it should not exceed; default: 80%; 10% to 100%
      stale_after: 2m           # older load is unknown; default: 2m, or 4 intervals if longer; 1s to 24h
    capacity_hook:              # adds capacity when a `capacity` stage asks for it; default: none
      url: "https://capacity.eu.example.com/scale"    # required; gets a POST; not a secret: it is journaled
      headers: {authorization: {file: secrets/scale}} # more headers: texts or secrets; default: none
    # Layers are evaluated in the order below, and the first that fails decides. A layer is a list, in which
    # all checks must pass, or one of the mappings shown under us-east. If an unknown check could decide a
    # layer, the region is `unknown`, which changes nothing. A region without any deciding check stays
    # `unknown`.
    layers:
      reach:                    # can it be reached? Fails: unreachable
        - tcp:                  # opens a connection
            address: "eu.example.com:6379"   # required; host:port
            send: "PING\r\n"    # sent first: text (with YAML escapes, in double quotes), {hex: 0d0a} or
                                # {base64: DQo=}; needs `expect`; default: nothing
            expect: "+PONG"     # must be in the first 16 KiB of the response: text, {hex: …}, {base64: …} or
                                # {matches: REGEX}; default: nothing is read
            tls:                # enables TLS; `{}` uses all defaults; default: clear text
              server_name: eu.example.com    # sent as SNI and verified; default: the host of `address`
              ca: tls/ca.pem    # trusted CAs, PEM; default: the system's roots
              cert: tls/probe.pem # client certificate, PEM; default: none; only together with `key`
              key: tls/probe-key.pem # its key, PEM
            interval: 5s        # between probes; default: defaults.check
            timeout: 2s
            rise: 3
            fall: 2
            retry_interval: 1s  # not for prometheus, push and alertmanager, whose result would not change
            error_limit: none
            monitoring_only: false           # true: measured and shown, decides nothing; default: false
            hold_connection: false           # true is only for http and grpc
            jitter: 10%
            source: 192.0.2.9
        - icmp:                 # sends echo requests; needs `sysctl net.ipv4.ping_group_range` to include the
                                # daemon's group, or CAP_NET_RAW: without either it is unknown
            host: eu.example.com             # required; an address or a name
            count: 3            # requests, 100ms apart at most; default: 3; 1 to 20
            lost_max: 1         # replies that may be missing; default: half of `count`; less than `count`
        - tls:                  # opens a TLS session and verifies the certificate
            address: "192.0.2.10:443"        # required; host:port
            server_name: eu.example.com      # sent as SNI and verified; default: the host of `address`
            ca: tls/ca.pem      # trusted CAs, PEM; default: the system's roots
            cert: tls/probe.pem # client certificate, PEM; default: none; only together with `key`
            key: tls/probe-key.pem           # its key, PEM
            min_validity: 72h   # fails this long before it expires; default: 0s
            min_version: 1.3    # fails if the negotiated version is older: 1.2 (default) or 1.3; versions
                                # before 1.2 are not supported
            interval: 1m
            timeout: 5s
            rise: 1
            fall: 3
      service:                  # does the service answer? Fails: unreachable
        - http:                 # sends a request and tests status and body; never uses a proxy
            url: "https://eu.example.com/healthz"     # required; http or https, no credentials in it
            version: auto       # auto (default): negotiated over TLS, otherwise 1.1 · 1.1 · 2, which uses
                                # prior knowledge without TLS
            method: POST        # GET (default), HEAD, OPTIONS, POST, PUT, PATCH or DELETE
            body: '{"deep": true}'           # request body; default: none
            status: [200, 204, 300-399]      # codes and ranges that pass; default: [200-299]
            headers:            # further headers: texts or secrets; `host` replaces the URL's; default: none
              host: www.gtm.example.com
              x-probe: {env: PROBE_TOKEN}
            connect: "192.0.2.10:443"        # host:port to connect to instead of the URL's; the host name is
                                # kept
            ca: tls/ca.pem      # trusted CAs, PEM; default: the system's roots
            cert: tls/probe.pem # client certificate, PEM; default: none; only together with `key`; not sent
                                # to another host after a redirect
            key: tls/probe-key.pem # its key, PEM
            insecure_skip_verify: false      # true: accept any certificate, even an expired one; not with
                                # `ca`; default: false
            proxy_protocol: v2  # begin each connection with a PROXY header: v1 or v2; default: none
            expect:             # tests of the answer; default: none, and the body is not read
              header: "x-status: ready"      # a header's name, or "NAME: PART OF THE VALUE"; default: none
              not_in_body: maintenance       # fails if the body has this; written like `body`; default: none
              body: {matches: '"status":"(green|yellow)"'}   # a substring, or {contains: TEXT};
                                # {equals: TEXT}, ignoring surrounding white space; {matches: REGEX};
                                # {hex: 00ff}; {base64: AP8=}
              json:             # JSON pointer (RFC 6901) → expected value, or a test as above
                /status: green
                /shards/0/role: {matches: "^(leader|follower)$"}
            application:        # tells the application's replies from a proxy's, for `serve_at_least`; all
                                # given tests must hold; default: any reply but 502, 504 and an HTML 503
              status: [200-500] # codes and ranges; default: any
              header: x-app-version          # a header's name, or "NAME: PART OF THE VALUE"; default: none
              body: '"status":' # a test of the body, written like `expect.body`; default: any
            body_bytes_max: 65536            # bytes of the body that are read; default: 65536; 1 to 16777216
            redirects: 3        # redirects to follow within the timeout, never from https to http; `connect`
                                # and secrets apply only to this URL's host; default: 0, and a redirect is the
                                # response; at most 10
            interval: 5s
            timeout: 2s
            rise: 3
            fall: 2
        - grpc:                 # calls the health service grpc.health.v1 over HTTP/2; SERVING passes
            url: "https://eu.example.com:8443"       # required; http (prior knowledge) or https, no path
            service: shop.Cart  # default: the whole server. An unregistered service fails; a server without
                                # the health service is unknown
            connect: "192.0.2.10:8443"       # host:port to connect to instead of the URL's
            ca: tls/ca.pem      # trusted CAs, PEM; default: the system's roots
            cert: tls/probe.pem # client certificate, PEM; default: none; only together with `key`
            key: tls/probe-key.pem # its key, PEM
        - dns:                  # queries a name server over UDP, and over TCP if the answer is truncated
            server: "192.0.2.53:53"          # required; host or host:port
            name: www.example.com            # required
            type: A             # default: A
            recursion: false    # the RD bit; default: false
            expect:
              rcode: NOERROR    # default: NOERROR, with at least one record of the type
              contains: [192.0.2.10]         # records that must be present, in zone file syntax with absolute
                                # names; or `equals` for exactly these; default: any
              authoritative: true            # the AA bit; default: not tested
        - dns: {server: 192.0.2.54, name: gone.example.com, expect: {rcode: NXDOMAIN, equals: []}}
        - exec:                 # runs a program without a shell, and shows its first line of output; at the
                                # timeout, the check fails and the process group is killed
            argv: [/usr/lib/nagios/plugins/check_load, -w, "5", -c, "10"]   # required
            env: {LIMIT: "5", TOKEN: {env: CHECK_TOKEN}}    # additional variables: text or secrets
            codes: nagios       # plain (default): 0 passes, 1 fails, others are unknown; nagios: 0 and 1
                                # (warning) pass, 2 fails, others are unknown. Killed by a signal: unknown
        - prometheus:           # compares the value of an expression with a bound
            url: "https://prometheus.example.com/"    # required; a server, with its prefix if it has one
            query: 'max by (shard) (queue_oldest_seconds{region="eu-west"})' # required; PromQL, evaluated now
            above: 30           # fails above this value; `above` or `below` is required
            series: any         # fails if any (default) series is beyond the bound, or only if all are
            no_data: unknown    # no result: unknown (default), pass or fail
            stale_after: 1m     # ignores series without a newer sample; set it above the scrape interval;
                                # default: Prometheus's own lookback of 5m, and whole ranges
            bearer: {file: secrets/prometheus}        # a bearer token, a secret; default: none
            tls: {ca: tls/ca.pem, cert: tls/probe.pem, key: tls/probe-key.pem}     # `ca`, `cert` and `key`
                                # for https
            interval: 15s
            monitoring_only: true
        - prometheus:
            url: "http://127.0.0.1:9090/"
            query: 'up{job="storefront", region="eu-west"}'
            below: 1            # fails below this value
            series: all
            no_data: fail       # or pass
            basic:              # or a user and a password
              user: pointsman   # required
              password: {file: secrets/prometheus-password}    # required
        - prometheus: {url: "http://127.0.0.1:9090/", query: "vector(0)", above: 1, no_data: pass}
        - push:                 # the target reports to POST /v1/push/NAME, at `listen.http` or the control
                                # socket (docs/reference/checks.md)
            name: eu-orders     # required; unique
            token: {file: secrets/eu-orders}          # required; a secret, sent as `Authorization: Bearer`
            ttl: 30s            # required; a report counts for this long; 1s to 24h
            silence: unknown    # result of a missing report: unknown (default), or fail, unless this site's
                                # own network may have failed
            interval: 5s        # how often a missing report gives a result; default: defaults.check
            fall: 1             # `rise` and `fall` count reports and those results; `timeout` and `source` do
                                # not apply
        - alertmanager:         # fails while Alertmanager reports a matching alert as firing
            from: prod          # required; one of `alertmanagers`
            matchers: ['alertname="QueueStuck"', 'severity=~"page|critical"', team!=lab, 'env!~"test.*"']
                                # required; in Alertmanager's syntax; an alert must match all of them
            interval: 5s        # how often the alerts are evaluated; default: defaults.check
      quorum: [sessions, locks] # can the stateful system commit a write? Clusters; fails: no_quorum
      replication: [petstore-db, returns-db] # do replicas keep up, within `lag`? Fails: degraded
  us-east:
    location: {latitude: 38.95, longitude: -77.45}
    capacity: 100
    load:
      push:                     # a reporter posts the load to POST /v1/load/REGION at every site
        token: {file: secrets/us-load}                # required; a secret, sent as `Authorization: Bearer`
    kubernetes:                 # instead of a hook, `capacity` stages scale workloads here; default: none
      kubeconfig: {file: secrets/us-east.kubeconfig}  # a secret; default: the service account of the pod that
                                # Pointsman runs in
      context: us-east          # context in that file; default: its current context
      namespace: petstore       # default: that of the context; a stage's `namespace` takes precedence
      replicas:                 # pods at 100 %; a stage's `replicas` takes precedence; default: all workloads
                                # with an autoscaler, at its maximum
        deployment/web: 12
        statefulset/cart: 3
        rollout/api: 6          # of Argo Rollouts
    layers:
      reach:
        any:                    # one is enough
          - tcp: {address: "us.example.com:443"}
          - tcp:
              address: "us.example.com:11211"
              send: {hex: 76 65 72 73 69 6f 6e 0d 0a}
              expect: {base64: VkVSU0lPTg==}
      service:
        at_least: 2             # checks that must pass; 1 to the number of deciding checks
        of:
          - http:
              url: "https://us.example.com/healthz"
              expect: {body: {equals: OK}}
              application: {header: "server: uvicorn"}
          - http:
              url: "https://us.example.com/version"
              expect: {json: {/version: {contains: "8."}}}
              application: {body: version}
          - http: {url: "https://us.example.com/cart/healthz", application: {status: [500]}}
          - kubernetes:         # counts the ready nodes of the region's `kubernetes`, by topology labels
              region: us-east-1 # only those with this topology.kubernetes.io/region; default: all
              selector: pool=shop            # and with these labels, as for `kubectl -l`; default: all
              ready_percent: 50 # percentage of nodes that must be ready; default: 50; 1 to 100
              zones: 2          # zones (topology.kubernetes.io/zone) that must have a ready node; default: 1
              interval: 15s
      quorum:
        weights:
          - cluster:            # the long form of a cluster reference
              name: sessions    # required
              weight: 2         # default: 1; at most 1000000
              monitoring_only: false         # true: measured and shown, decides nothing; default: false
          - cluster: {name: locks}
          - tcp:
              address: "10.2.0.9:5432"
              weight: 1         # in a layer with `weights`; default: 1
        at_least: 2             # required total weight of the passing checks
      replication:
        all: [petstore-db, reports-db]       # all checks must pass, like a plain list

# Lets teams declare services as GlobalService objects in the regions' Kubernetes clusters. See
# docs/how-to/declare-names-in-kubernetes.md.
global_services:                # default: no cluster is watched
  regions: [us-east]            # the regions to watch; each needs `kubernetes` and checks; default: all
                                # regions that have `kubernetes`
  claims:                       # required; which namespaces may claim which names
    - namespaces: [petstore]    # required; "*" is every namespace
      names: ["*.apps.gtm.example.com"]      # required; `*.` stands for all names below, at any depth
  per_namespace_max: 100        # most objects of one namespace; default: 100; 1 to 100000
  gateways:                     # shared proxies that objects can name as their `gateway`; default: none
    istio:
      service: istio-system/istio-ingressgateway     # required; NAMESPACE/NAME of its Service
      namespaces: [petstore]    # required; which namespaces may use it; "*" is every namespace
  public_addresses:             # for clusters behind NAT; default: addresses are answered as reported
    us-east:
      10.8.0.0/24: [198.51.100.80]           # an address or network, and what is answered instead

# Tests the site's own network. Without anchors, a timeout counts once an unrelated region has responded. If
# regions that share no address stop responding together, the site is blind: it keeps its answers and starts
# no workflow. With anchors, only they decide: while enough of them pass, unresponsive regions are down. A
# site with one region needs anchors. See docs/reference/sensing.md.
self_check:                     # default: regions are compared with each other only
  anchors:                      # required; checks of targets that are independent of all regions
    - tcp: {address: "192.0.2.53:53"}
    - tcp: {address: "198.51.100.53:53"}
    - tls: {address: "203.0.113.53:853", server_name: dns.example.net}
  at_least: 2                   # anchors that must pass; default: more than half

# Addresses in one region that are checked one by one (docs/reference/sensing.md).
pools:
  downloads-eu:
    addresses: [192.0.2.71, 192.0.2.72, 192.0.2.73]   # required; 1 to 128, or a mapping to their weights
    disabled: [192.0.2.73]      # those of `addresses` that count as drained; default: none
    check:                      # required; applied to each address. ${address} is the address, and ${host}
                                # the first name of the first service that uses the pool
      http: {url: "https://${host}/healthz"}
    at_least: 50%               # with fewer usable addresses in a family, services leave the region; a count,
                                # or a share of the weight; default: 1
    answer_at_most: 2           # addresses of one family in an answer; default: 32, or 1 with weights

# Dynamic names, and the regions that serve them.
services:
  storefront:
    names: [storefront.gtm.example.com, www.gtm.example.com]   # required; each in one of `zones`
    publish: dns                # dns (default); both: also on `listen.serving` and `listen.agent_check`;
                                # serving: only there, with `names` outside all `zones`
    policy:                     # required; a region, or one of failover, weighted, all, several, geo,
                                # nearest, fastest, sticky. A policy can be nested in place of any region; at
                                # most 8 levels and 1000 elements
      failover: [eu-west, us-east]           # the first entry that has a fit region
    switched_by: health         # what moves clients: health (default), or workflow (a dial by a workflow or
                                # an operator)
    answers:                    # required; at least one record for each region of the policy
      eu-west:
        a: [192.0.2.10]         # IPv4; default: none; at most 32 of each type
        aaaa: ["2001:db8::10"]  # IPv6; default: none
        srv: ["0 5 443 storefront"]          # as in a zone file, names relative to the zone; default: none
        https: ["1 . alpn=h2"]  # as in a zone file, names relative to the zone; default: none
        txt: ["region=eu-west"] # one record per entry, taken literally; default: none
      us-east:                  # `check` warns if a region lacks a type that others have
        a: [198.51.100.10]
        aaaa: ["2001:db8:1::10"]
        srv: ["0 5 443 storefront"]
        https: ["1 . alpn=h2"]
        txt: ["region=us-east"]
    layers:                     # the service's own checks per region, in the form of a region's layers; if
                                # they fail, only this service leaves the region; default: none
      eu-west:
        service: [{http: {url: "https://eu.example.com/storefront/healthz"}}]
    ttl:                        # whole seconds; within these bounds, the TTL is the time for which the answer
                                # cannot change
      min: 5s                   # at least 1s; default: 5s or a lower `max`, and 1s just before a workflow
                                # moves the service
      max: 60s                  # required with `ttl`; default: 60s; at most 168h
    all_down: serve_all         # no region is fit: serve_all (default), serve_first, nodata or servfail
    failback:                   # when a recovered region serves again: auto, or `manual` (see petstore)
      auto:                     # the default with switched_by: health; not with workflow
        after: 1m               # healthy for this long without a break; default: 1m
        after_max: 30m          # the wait doubles up to this while the region keeps failing; default: it does
                                # not grow; at most 24h
        over: 10m               # clients return gradually during this time; default: 0s, at once; at most 24h
        forgive: 15s            # after a first outage of at most this long, there is no wait and no ramp;
                                # default: 15s without `failback`, else 0s (never); at most 5m
    objectives:                 # `check` rejects a configuration that cannot meet them
      rto: 10m                  # time from a failure until all clients that honour TTLs have left;
                                # default: none
  catalogue:
    names: [catalogue.gtm.example.com]
    policy:
      weighted: {eu-west: 70, us-east: 30}   # one fit region, weighted random; weights 0 to 1000000, not all
                                # 0; weight 0 serves only if no other region of the whole policy is fit. See
                                # portal for the nested form
    switched_by: workflow
    answers: {eu-west: {a: [192.0.2.30]}, us-east: {a: [198.51.100.30]}}
    all_down: serve_first       # the client's first region in the policy
  static:
    names: [static.gtm.example.com]
    policy:
      all: [eu-west, us-east]   # all fit regions together; no weighted or sticky policy inside
    disabled: [us-east]         # regions of the policy that count as drained for this service; default: none
    answers: {eu-west: {a: [192.0.2.40]}, us-east: {kubernetes: {service: static}}}
    all_down: servfail          # or nodata: no records
    serve_at_least: 50%         # while less of the regions' capacity is in service, regions that only reply
                                # with errors are answered again, and healthy ones skip their wait;
                                # default: none (docs/how-to/steer-by-load.md)
    spill: true                 # clients of a region above its `load` target get their next choice; needs
                                # `load` in each region; default: false
  mirrors:
    names: [mirrors.gtm.example.com]
    policy:
      several:                  # some regions together
        count: 2                # required; how many fit regions to return; at least 2
        of:                     # required; how to choose them: nearest, fastest, failover, weighted, geo
          fastest: [eu-west, us-east]        # by the measured times in `geo.latency`, otherwise like
                                # `nearest`; not with `switched_by: workflow`
    answers: {eu-west: {a: [192.0.2.60]}, us-east: {kubernetes: {gateway: petstore/public}}}
  downloads:
    names: [downloads.gtm.example.com]
    policy: {failover: [eu-west, us-east]}
    answers:
      eu-west:
        pool: downloads-eu      # serves the healthy addresses of this pool instead of `a` and `aaaa`
        svcb: ["1 . port=8443"] # as in a zone file, names relative to the zone; default: none
      us-east: {a: [198.51.100.70], svcb: ["1 . port=8443"]}
  balanced:
    names: [balanced.gtm.example.com]
    policy: {failover: [eu-west, us-east]}
    answers:
      eu-west:
        alias: lb-1.eu.cloud.example         # serves this name's addresses instead of `a` and `aaaa`, like an
                                # ALIAS record; an absolute name
      us-east:
        kubernetes:             # serves the addresses of an ingress, gateway or service in the region's
                                # cluster
          ingress: petstore/web # NAMESPACE/NAME, or NAME in the region's namespace
  portal:                       # routes by client location; see `geo:` above
    names: [portal.gtm.example.com]
    policy:
      geo:                      # chooses by the client's network, autonomous system or location
        rules:                  # required; each rule has one criterion. The most specific rules are tried
                                # first (networks, asns, subdivisions, countries, continents), then in file
                                # order. If a rule has no fit region, the next matching rule is tried
          - networks: [office]  # labels from the files in `geo.networks`
            to: us-east         # required; a region or a policy
          - asns: [1221]        # autonomous systems
            to: {failover: [us-east, eu-west]}
          - countries: [GB, US-WA]           # ISO 3166-1, or ISO 3166-2 for a subdivision
            to:
              weighted:
                - weight: 90    # required
                  to: eu-west   # required
                - {weight: 10, to: {failover: [us-east, eu-west]}}
          - continents: [EU]    # AF, AN, AS, EU, NA, OC, SA
            to:
              sticky:           # consistent hashing: each client always gets the same region
                among: [eu-west, us-east]    # required; or weights, in either form. When a region fails or
                                # returns, only its own clients move
                prefix:         # clients in one network count as one client
                  ipv4: 24      # default: 24; 1 to 32
                  ipv6: 56      # default: 56; 1 to 128
                salt: portal    # services with the same salt map clients alike; default: the service's name
        default: {nearest: [eu-west, us-east]}   # required; the last resort. `nearest` uses the great-circle
                                # distance to each region's `location`, or the list order if the client's
                                # location is unknown
    ecs: true                   # use the client subnet that resolvers send (RFC 7871): true (default), or
                                # false: use the resolver's own address
    answers:
      eu-west: {cname: www.dev}              # excludes other types; either all regions have a CNAME or none
      us-east: {cname: www.example.net.}
  petstore:
    names: [petstore.gtm.example.com]
    policy: {failover: [eu-west, us-east]}
    switched_by: workflow       # its primary moves with the workflow: health alone must not move clients
    answers: {eu-west: {a: [192.0.2.20]}, us-east: {a: [198.51.100.20]}}
    failback: manual            # an operator, or a workflow; the default with switched_by: workflow

include: []                     # directories such as [conf.d], whose *.yaml and *.yml files hold more
                                # `services`, `workflows`, `clusters` and `channels`;
                                # the same at all sites; at most 256;
                                # default: none

workflows:                      # default: none
  - file: workflows/reference.yaml           # required; that file explains its own keys
    when:                       # one trigger or a list, used in mode `act`; default: no automatic start.
                                # Entries with the same `file` and `name` are one workflow
      region: eu-west           # required; the region to watch
      turns: [no_quorum, unreachable]        # required; the health that fires the trigger: degraded,
                                # no_quorum, unreachable or healthy. One workflow cannot start on both a loss
                                # and a recovery
      for: 10s                  # required; how long that health must last (the waiting time)
      cooldown: 1h              # a move back to a region that was left less than this long ago needs an
                                # operator; 0s to 168h; default: 1h, but none after a planned move out of a
                                # healthy region
      lost_host_skips_cooldown: false        # `true`: a primary whose host does not answer is replaced during
                                # the cooldown too, unless its last move was such a quick return
    activate: us-east           # target region; default: the other of two regions, or the first fit region in
                                # the dialled service's policy
    deactivate: eu-west         # region to leave; default: the one that flips
    scope: own                  # the health that the triggers follow: `region`, or `own`, which adds the
                                # checks of the workflow's services and databases; default: region
    after: [petstore-failover]  # workflows that must end first when they leave the same region; default: none
    channels: [on-call]         # who hears of this workflow; default: the channels of the main file and of
                                # the entry's own file
    parameters: {percent: 80}   # overrides the defaults of the workflow's parameters; default: none
  - file: workflows/petstore-failover.yaml   # without `when`: started by `pointsman workflow run` or the
                                # webhook
    webhook:                    # enables POST /v1/workflows/petstore-failover/run
                                # (docs/reference/http-api.md)
      token: {credential: start-failover}    # required; a secret, sent as a bearer token
  - file: workflows/make-room.yaml
    name: make-room             # lets many entries use one file; default: the name in the file
    when:                       # the other trigger (docs/how-to/move-traffic.md). Its workflow must move
                                # neither a primary nor clients, and takes no `activate` or `deactivate`
      region: eu-west           # required; a region that has to follow a new primary: `${activate}`
      returns: petstore-db      # required; the database. The trigger fires once for each promotion, when the
                                # region answers, is fenced, and does not follow `${deactivate}`
      for: 10s                  # required; how long that must last (the waiting time)
      even_if_stopped: false    # true: also if the server is stopped, as under a guard; default: false
  - file: workflows/catalogue-away.yaml
    parameters: {service: storefront}
    schedule:                   # one schedule or a list, used in mode `act`; all of its conditions must match
      from: eu-west             # required; the region to leave
      to: us-east               # the region to move to; default: chosen like `activate`
      at: ["10:00"]             # required; times of the day
      zone: Europe/Berlin       # time zone; default: UTC
      weekdays: [mon, tue, wed, thu, fri, sat, sun]      # default: every day
      days: [1-7]               # days of the month; with [mon] it is the first Monday; default: all
      except: [2026-12-20/2027-01-06, 2027-11-26]     # dates on which it does not start; default: none
      if_writer_of: petstore-db # skip the run unless `from` has this database's primary, as for a failback;
                                # default: always run
      drill:                    # runs a drill with `percent` of the clients; default: a real run
        percent: 1              # default: 1; 1 to 50
        whole: false            # true, instead of `percent`: runs the whole workflow, and reverses it at the
                                # end; default: false
        lasts: 15m              # default: 15m

# Remote agents, which run stages on other hosts (`runs_on` in a workflow file): `pointsman agent run`, or
# your own program (docs/how-to/run-remote-agents.md). Default: none.
agents:
  in-eu-west:
    url: "https://ops.eu.example.com:8054"   # required; the agent's address
    ca: tls/agents-ca.pem       # PEM file of the CA that signed its certificate; default: the system's roots
    token: {credential: agents} # required; a secret, sent to the agent as a bearer token
    pgbouncer_for: petstore-db  # planned moves of this `postgres` cluster pause the agent's PgBouncer; needs
                                # `url`; default: none
  in-us-east:                   # one or more that share a topic, instead of `url` and `token`
    kafka:                      # carries the calls
      brokers: ["kafka-1.example.net:9092", "kafka-2.example.net:9092"]    # required; host:port
      topic: pointsman.calls    # required; the topic must exist
      user: pointsman           # for SASL; `password`, `mechanism` and `tls` as for clusters
      password: {file: secrets/kafka}
      mechanism: scram_sha_512
      tls: {ca: tls/kafka-ca.pem}
    etcd:                       # assigns each call to one agent, and stores the result
      endpoints: ["https://etcd-1.example.net:2379", "https://etcd-2.example.net:2379"]    # required
      prefix: /pointsman-agents/               # key prefix; default: /pointsman-agents/; must not be below
                                # the prefix of `store.etcd`
      tls: {ca: tls/etcd-ca.pem}               # `ca`, `cert` and `key` for https
      username: pointsman-agents               # default: none; with a password only
      password: {file: secrets/etcd-agents}
    carries: [capacity, database, exec, http, notify, update, wait]  # stage types that run here without
                                # `runs_on`; allowed for any agent, but each type for only one; default: none

# Alternative names for use in workflow files. Each needs at least one of `cluster`, `region` and `service`.
aliases:
  petstore-region-a:
    cluster: petstore-db        # a cluster
    region: eu-west             # the cluster's part in this region; without `cluster`, the region
  petstore.example.com:
    service: petstore           # a service

channels:                       # recipients of `notify` stages and of all questions to operators;
                                # default: none
  on-call:
    webhook:                    # gets a POST of JSON whose `text` is the message
      url: {file: secrets/on-call-url}       # required; a text or a secret
      headers: {x-team: sre}    # more headers: texts or secrets; default: none
      body: {message: "${text}"}             # the JSON to send; its strings may contain ${text}, ${summary},
                                # ${status}, ${execution}, ${stage} and ${dedup_key};
                                # default: text, severity, status, installation,
                                # execution, stage and dedup_key
      subscribe: health         # outages: services without a working region; health: also failed regions;
                                # default: neither
      scope: all                # team: `subscribe` covers only this included file's services; default: all
  chat:
    slack:                      # a Slack channel
      url: {file: secrets/slack-url}         # required; an incoming webhook; a text or a secret
      subscribe: health         # outages: services without a working region; health: also failed regions;
                                # default: neither
      scope: all                # team: `subscribe` covers only this included file's services; default: all
  pager:
    pagerduty:                  # each execution is an incident, which ends with it
      key: {file: secrets/pagerduty}         # required; integration key (Events API v2); a text or a secret
      url: "https://events.eu.pagerduty.com/v2/enqueue"   # default: https://events.pagerduty.com/v2/enqueue
      subscribe: outages        # outages: services without a working region; health: also failed regions;
                                # default: neither
      scope: all                # team: `subscribe` covers only this included file's services; default: all
  mail:
    mail:
      server: "mail.example.com:587"         # required; host:port
      tls: starttls             # starttls (default), always (port 465), or never
      username: pointsman       # default: no login
      password: {file: secrets/mail}         # a secret; required with `username`
      from: pointsman@example.com            # required
      to: [on-call@example.com] # required
      subscribe: outages        # outages: services without a working region; health: also failed regions;
                                # default: neither
      scope: all                # team: `subscribe` covers only this included file's services; default: all

outbound_proxy:                 # the HTTP proxy of channels, traces, sign-on and stages; checks never use it;
                                # default: none
  url: http://proxy.example.com:3128         # required
  username: pointsman           # for basic authentication; default: no login
  password: {file: secrets/proxy}            # a secret; required with `username`
  except: [corp.example.com, 10.0.0.0/8]     # domains and networks that are reached directly, like loopback;
                                # default: none

console_url: https://pointsman.example.net/     # where operators open the console; notifications of questions
                                # link to it; default: no links

traces:                         # exports each finished execution as an OpenTelemetry trace (OTLP over HTTP,
                                # as JSON); stages receive their span in `traceparent` or TRACEPARENT;
                                # default: none
  url: "http://127.0.0.1:4318/v1/traces"     # required; a text or a secret
  headers: {authorization: {file: secrets/traces}}      # more headers: texts or secrets; default: none

store:                          # where state is kept; default: only the embedded store
  embedded:                     # this site's local files
    path: ../state              # directory; default: $STATE_DIRECTORY, or else `state` next to this file
  etcd:                         # the shared store for orders and workflows; default: none, so each site
                                # decides alone, and with several sites no workflow may move a primary
    endpoints:                  # required; every member
      - https://etcd-1.example.net:2379
      - https://etcd-2.example.net:2379
    prefix: /pointsman/         # key prefix; default: /pointsman/
    tls:                        # as for clusters; default: the system's certificate authorities
      ca: secrets/etcd-ca.pem
      cert: secrets/etcd-client.pem
      key: secrets/etcd-client.key
    username: pointsman         # default: none; with a password only
    password: {file: secrets/etcd-password}
    lease: 5s                   # a site that does not respond for this long loses leadership; default: 5s; 2s
                                # to 60s
    compaction:                 # lets the leader compact the history of the whole etcd cluster, for all of
                                # its clients; default: none, so enable etcd's auto-compaction
                                # (docs/reference/installation.md)
      retain: 1h                # required; how much history is kept; at least 2s
    secret: {file: secrets/sites}              # encrypts DNSSEC keys so that sites can share them; identical
                                # at all sites (openssl rand -hex 32); default: none, and you copy the key
                                # files
