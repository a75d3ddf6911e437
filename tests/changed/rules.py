"""Which tests are about which files.

A rule names the areas that are about its files, not all areas that depend on them, because a typical change should get
its answer within five minutes. `simulate` and `failovers` take minutes each, so few rules name them.

The first rule that matches a file decides. No rule needs to name a file's own crate or test module, or a test that has
the file's path in a string: `selection.py` adds those.
"""

from dataclasses import dataclass
from fnmatch import fnmatchcase


@dataclass(frozen=True)
class Rule:
    """All lists are separated by spaces. In a pattern, `*` also matches `/`."""

    patterns: str
    areas: str = ""
    # Targets of the Makefile.
    linters: str = ""
    # The command that tests these files, if the areas do so only in part.
    covered_by: str = ""

    def matches(self, path: str) -> bool:
        return any(fnmatchcase(path, pattern) for pattern in self.patterns.split())


# One cheap area for each main path through the program.
QUICK = "cases cli demo engine failover layers manual orders postgres reference sockets version"

# For files that no rule matches.
UNKNOWN = Rule("*", QUICK, covered_by="make test")

SHARED = [
    Rule("Cargo.toml Cargo.lock .cargo/* .config/* crates/tools/test-support/*", QUICK, covered_by="make test"),
    Rule("Makefile", "version", "lint-python", covered_by=".ci/run"),
    Rule("build.rs", "version"),
    Rule("clippy.toml rustfmt.toml", linters="lint"),
    Rule("deny.toml", linters="deny"),
    Rule(".github/*", linters="lint-workflows lint-python"),
    Rule(".ci/*", linters="lint-shell", covered_by=".ci/run"),
    Rule("*.gitignore LICENSE-*"),
]

# The code for one database or clustered system is spread over several crates and the tests' helpers.
SYSTEMS = [
    Rule("crates/*cloudnative_pg*", "cli", covered_by="make test-long"),
    Rule("crates/failover/*patroni* tests/common/patroni_host.rs", "database_patroni promotions"),
    Rule("crates/health/*patroni* tests/common/patroni.rs", "patroni"),
    Rule("crates/failover/*mysql* tests/common/mysql_*", "database_mysql failover_mysql reopen_mysql"),
    Rule("crates/health/*galera* tests/common/galera.rs crates/failover/agent/src/database/bootstrap.rs", "galera"),
    Rule("crates/*mysql* tests/common/mysql.rs", "database_mysql logins mysql mysql_gr"),
    Rule("crates/failover/*redis* crates/failover/*sentinel* tests/common/redis_*", "database_redis"),
    Rule("crates/*redis* crates/*sentinel* tests/common/redis.rs", "canary redis_cluster redis_sentinel"),
    Rule("crates/failover/agent/src/database/postgres/*", "database database_ready database_risk database_several"),
    Rule("crates/health/*postgres* crates/common/io/src/postgres.rs", "canary database_ready logins postgres"),
    Rule("crates/health/*etcd* tests/common/etcd.rs", "etcd etcd_status hints partition"),
    Rule("crates/common/io/src/etcd/*", "etcd etcd_status guard_rollback partition sites"),
    Rule("crates/*mongodb* crates/common/io/src/bson.rs tests/common/mongodb.py", "mongodb mongodb_real"),
    Rule("crates/*rabbitmq* crates/common/io/src/amqp.rs tests/common/rabbitmq.rs", "rabbitmq"),
    Rule("crates/*kafka* tests/common/kafka.rs tests/kafka/*", "bus kafka", covered_by="make test-long"),
    Rule(
        "crates/*cassandra* crates/common/io/src/cql.rs tests/common/cassandra.rs tests/cassandra/*",
        "cassandra",
        covered_by="make test-long",
    ),
    Rule("tests/common/search.rs tests/common/zookeeper.rs tests/search/* tests/zookeeper/*", "logins raft"),
]

COMMON = [
    Rule("crates/common/base/*", QUICK, covered_by="make test"),
    Rule("crates/common/config/*", "cli diagnostics included manual reference returns schema sizes"),
    Rule("crates/common/etcd-protocol/*", "etcd guard guard_rollback histories sites"),
    Rule("crates/common/io/src/kube*", "capacity global_services kubernetes"),
    Rule("crates/common/io/*", "agents checks logins mail outbound_proxy"),
    Rule("crates/common/log/*", "logging manual"),
]

DNS = [
    Rule("crates/dns/dns-notify/*", "transfer"),
    Rule("crates/dns/external-zone/*", "primaries route53"),
    Rule("crates/dns/publish/*", "aliases cases decide transfer updates"),
    Rule("crates/dns/query/*", "alloc answer_counts conformance edns engine oracle shortcut views"),
    Rule("crates/dns/serve/*", "alloc dnstap edns partial_failure sockets streams"),
    Rule("crates/dns/sign/*", "delegated dnssec keys"),
    Rule("crates/dns/table/*", "alloc conformance dnssec engine oracle policy shortcut views"),
    Rule("crates/dns/transfer/*", "fuzz transfer"),
    Rule("crates/dns/update/* crates/dns/update-eval/*", "acme fuzz octodns update_cases updates"),
    Rule("crates/dns/wire/*", "alloc conformance edns engine fuzz oracle"),
    Rule("crates/dns/zone/*", "conformance engine fuzz zone_files"),
]

HEALTH = [
    Rule("crates/health/check/*", "blindness cases partial seconds"),
    Rule("crates/health/cluster/*", "cases etcd postgres raft ranges truth"),
    Rule("crates/health/health-tracker/*", "blindness cases hints partial seconds"),
    Rule("crates/health/probe/src/cluster/*", "canary fuzz logins raft ranges"),
    Rule("crates/health/probe/src/inbox/*", "alertmanager push"),
    Rule("crates/health/probe/src/prometheus/* crates/health/probe/src/load.rs", "load prometheus_check"),
    Rule("crates/health/probe/*", "checks hints schedule seconds"),
    Rule("crates/health/region/*", "blindness cases partition"),
]

TRAFFIC = [
    Rule("crates/traffic/geo/*", "fuzz geo policy"),
    Rule("crates/traffic/kube-services/*", "declared global_services redeclare"),
    Rule("crates/traffic/latency/*", "latency"),
    Rule("crates/traffic/policy/*", "cases combination partial plain policy pools steering"),
    Rule("crates/traffic/routing/*", "cases combination orders policy"),
]

FAILOVER = [
    Rule("crates/failover/agent/src/bus/*", "bus remote_agents"),
    Rule("crates/failover/agent/src/database/*", "failovers"),
    Rule("crates/failover/agent/src/guard/*", "guard guard_rollback"),
    Rule("crates/failover/agent/src/notify/*", "incidents mail outbound_proxy"),
    Rule("crates/failover/agent/src/pooler/*", "planned_moves"),
    Rule("crates/failover/agent/src/scale/* crates/failover/agent/src/capacity.rs", "capacity"),
    Rule("crates/failover/agent/*", "agents crashes remote_agents"),
    Rule("crates/failover/attempt/*", "database database_risk database_way_back histories"),
    Rule("crates/failover/evacuation/*", "cases teams"),
    Rule("crates/failover/failover/*", "cases simulate"),
    Rule("crates/failover/guard/*", "guard guard_rollback histories"),
    Rule("crates/failover/database/*", "cases histories oversight simulate"),
    Rule("crates/failover/database-types/*", "cases database oversight released workflow"),
    Rule("crates/failover/promotion/*", "database database_risk database_way_back oversight promotions"),
    Rule("crates/failover/workflow/*", "cases crashes reference starts workflow"),
]

DAEMON = [
    Rule("crates/daemon/admin/src/page/*", "page", "lint-page"),
    Rule("crates/daemon/admin/src/serving/*", "serving"),
    Rule("crates/daemon/admin/*", "api"),
    Rule("crates/daemon/control/src/telemetry*", "answer_counts manual operations traces"),
    Rule("crates/daemon/control/src/aliases.rs", "aliases"),
    Rule("crates/daemon/control/src/*keys* crates/daemon/control/src/parent.rs", "keys"),
    Rule("crates/daemon/control/*", "changes failover follow invalid_start manual operations readiness upgrade_stages"),
    Rule("crates/daemon/decide/src/databases/* crates/daemon/decide/src/triggers*", "cases oversight simulate"),
    Rule("crates/daemon/decide/src/notifications*", "cases incidents partial questions teams"),
    Rule(
        "crates/daemon/incident/* crates/daemon/decide/src/findings*",
        "cases incidents partial questions simulate teams",
    ),
    Rule("crates/daemon/decide/src/steering/*", "combination load steering"),
    Rule("crates/daemon/decide/src/daemon/zones*", "aliases cases transfer updates"),
    Rule("crates/daemon/decide/*", "cases combination manual orders oversight"),
    Rule("crates/daemon/order/*", "anycast orders"),
    Rule("crates/daemon/report/*", "history output pools_shown serving top"),
    Rule("crates/daemon/sites/*", "orders sites"),
    Rule("crates/daemon/store/* crates/daemon/store-protocol/* crates/daemon/stored-state/*", "released sites"),
    Rule("crates/daemon/store-session/*", "histories sites"),
    Rule("crates/daemon/sys/*", "follow included install invalid_start upgrade zone_files"),
]

TOOLS = [
    Rule("crates/tools/bundle/*", "first_steps", covered_by="make outages"),
    Rule("crates/tools/convert/*", "convert"),
    Rule("crates/tools/demo/*", "demo"),
    Rule("crates/tools/diff/*", "diff hazards reload_guard review"),
    Rule("crates/tools/doctor/* crates/tools/scaffold/*", "first_steps"),
    Rule("crates/tools/install/src/agent/*", "install remote_agents"),
    Rule("crates/tools/install/src/guard/*", "guard install"),
    Rule("crates/tools/install/*", "first_steps install", covered_by="make outages"),
    Rule("crates/tools/sim/*", "cases what_if"),
    Rule("crates/tools/testbed/*", "cases histories promotions"),
]

COMMAND_LINE = [
    Rule("src/cli/agent/*", "install remote_agents"),
    Rule("src/cli/args/*", "manual"),
    Rule("src/cli/backup.rs src/cli/site.rs src/cli/store.rs", "sites"),
    Rule("src/cli/change.rs src/cli/check*.rs src/cli/diff.rs", "changes manual review"),
    Rule("src/cli/convert.rs", "convert"),
    Rule("src/cli/bundle/* src/cli/doctor/* src/cli/init/*", "first_steps"),
    Rule("src/cli/install.rs", "first_steps install", covered_by="make outages"),
    Rule("src/cli/evacuation/*", "teams"),
    Rule("src/cli/explain*.rs src/cli/history.rs", "history"),
    Rule("src/cli/geo.rs src/cli/latency.rs", "geo latency"),
    Rule("src/cli/guard/*", "guard install"),
    Rule("src/cli/keys.rs", "keys"),
    Rule("src/cli/move_primary/*", "switchover"),
    Rule("src/cli/remote.rs src/cli/api.rs", "api"),
    Rule("src/cli/schema.rs", "manual schema"),
    Rule("src/cli/serve* src/cli/upgrade.rs", "invalid_start operations upgrade"),
    Rule("src/cli/test.rs src/cli/what_if.rs", "what_if"),
    Rule("src/cli/top/*", "top"),
    Rule("src/*", "guides orders output questions"),
]

SHIPPED_FILES = [
    Rule("docs/reference/cli.md", "manual readme"),
    Rule("docs/reference/outages.md", "manual readme", "lint-python"),
    Rule("docs/how-to/configure-applications.md", "first_steps manual readme", "lint-python"),
    Rule("docs/how-to/fail-over-redis.md", "database_redis manual readme"),
    Rule("docs/* *.md", "manual readme"),
    Rule("config/anycast/*", "anycast", "lint-shell"),
    Rule("config/beacon/*", linters="lint-page"),
    Rule("config/grafana/* config/prometheus/*", "dashboard manual operations"),
    Rule("config/managed/*", "failovers", "lint-shell"),
    Rule("config/proxies/haproxy-front.cfg", "first_steps serving"),
    Rule("config/proxies/*", "planned_moves serving"),
    Rule("config/*.py", linters="lint-python"),
    Rule("config/two-data-centres/*", "first_steps schema"),
    Rule("config/zones/*", "diagnostics hazards reference zone"),
    Rule("config/*", "config diagnostics hazards manual reference schema what_if"),
    Rule("debian/*", "package schema", covered_by="make test-long"),
    Rule("deploy/etcd/*", "release", "lint-shell", covered_by="make test-long"),
    Rule("deploy/release/*", "release", "lint-python", covered_by="make test-long"),
    Rule("deploy/Containerfile*", "containers"),
    Rule("deploy/*", "containers helm manual"),
    Rule("systemd/*", "manual operations"),
]

TESTS = [
    Rule("tests/cases/* tests/cases.rs", "cases oversight returns"),
    Rule("tests/pages/*", "manual simulate"),
    Rule("tests/promotions/*", "promotions"),
    # These only list the modules, which have files of their own.
    Rule("tests/clusters/main.rs", "etcd_status"),
    Rule("tests/integration/files.rs", "combination files partial steering"),
    Rule("tests/integration/main.rs", "readme"),
    Rule("tests/system/main.rs", "version"),
    Rule("tests/clusters/* tests/integration/* tests/system/*"),
    Rule("tests/changed/* tests/long.sh tests/test_long.py", linters="lint-python lint-shell"),
    Rule("tests/outages/drivers/*", linters="lint-drivers lint-python lint-shell", covered_by="make outages"),
    Rule("tests/outages/*", linters="lint-python lint-shell", covered_by="make outages"),
    Rule("tests/containers/*", linters="lint-python lint-shell", covered_by="make test-long"),
    Rule("tests/cloudnative-pg/*", linters="lint-python", covered_by="make test-long"),
    Rule("tests/otel/* tests/pd/* tests/spanner/*", covered_by="make test-long"),
    Rule("tests/fuzz/*", "fuzz"),
    Rule("tests/geoip/*", "geo latency policy"),
    Rule("tests/prometheus/*", "operations"),
    Rule("tests/released/*", "released released_databases first_steps"),
    Rule("tests/zoo/*", "engine policy sockets", covered_by="make test"),
    Rule("tests/common/terminal.rs", "demo switchover"),
    Rule("tests/common/*", f"{QUICK} harness", covered_by="make test"),
    Rule("tests/*.sh", "version", "lint-shell", covered_by="make test"),
    Rule("benches/*.py", linters="lint-python"),
    Rule("benches/*", linters="lint"),
]

RULES = [*SHARED, *SYSTEMS, *COMMON, *DNS, *HEALTH, *TRAFFIC, *FAILOVER, *DAEMON, *TOOLS, *COMMAND_LINE]
RULES += [*SHIPPED_FILES, *TESTS]


def rule_for(path: str) -> Rule:
    return next((rule for rule in RULES if rule.matches(path)), UNKNOWN)
