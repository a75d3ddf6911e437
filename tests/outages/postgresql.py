"""PostgreSQL with streaming replication, and one or two servers in each region."""

import json

from commands import in_parallel, until
from evidence import Role
from hosts import Host
from layouts import DATABASES, NETWORK, SECOND_SERVERS, STANDBY, WRITER, Node
from protocols import PASSWORD, PostgresqlSession
from systems import IMPATIENTLY, Service, System

POSTGRESQL_UNIT = "postgresql@15-main"
PSQL = "runuser -u postgres -- /usr/lib/postgresql/15/bin/psql -qAt -v ON_ERROR_STOP=1"
DATA = "/var/lib/postgresql/15/main"
PG_CTL = f"runuser -u postgres -- /usr/lib/postgresql/15/bin/pg_ctl -D {DATA}"
SETTINGS = "/etc/postgresql/15/main/conf.d"
ACCESS_FILE = "/etc/postgresql/15/main/pg_hba.conf"
# They do not admit Pointsman.
ACCESS_RULES = [
    f"host all app {NETWORK} trust",
    f"host all postgres {NETWORK} scram-sha-256",
    f"host replication replicator {NETWORK} scram-sha-256",
]
SCHEMA = """
    CREATE ROLE app LOGIN;
    CREATE TABLE orders (id bigint PRIMARY KEY);
    GRANT ALL ON orders TO app;
    """
ROLE_QUERY = """
    SELECT json_build_array(
        NOT pg_is_in_recovery(),
        (SELECT sender_host FROM pg_stat_wal_receiver WHERE status = 'streaming'),
        ARRAY(SELECT application_name FROM pg_stat_replication WHERE sync_state IN ('sync', 'quorum')),
        (SELECT json_object_agg(name, setting) FROM pg_settings WHERE name ~ '^(fsync|synchronous_)'))
    """


def start_empty_cluster(host: Host) -> None:
    """As the package does when it is installed."""
    # A rejoin renames the data directory, which an overlay allows only for a directory that is not in the image.
    host.shell("cd /var/lib/postgresql/15; cp -a main copy; rm -r main; mv copy main")
    host.shell(f"systemctl enable --no-reload postgresql; systemctl start {POSTGRESQL_UNIT}")


class Postgresql(System):
    name = "postgresql"
    session = PostgresqlSession
    service = Service(
        package="postgresql-15",
        unit=POSTGRESQL_UNIT,
        process="postgres",
        extra_settings=f"{SETTINGS}/extra.conf",
        settings_header="",
        idle_statement="RESET ALL",
        # The mode `smart` would wait for ever for the clients' sessions.
        own_stops=(f"{PG_CTL} stop -m fast", f"{PG_CTL} stop -m immediate"),
        reopening="true",
        restart_allowance=3,
    )
    durability_settings: tuple[str, ...] = ("fsync", "synchronous_commit", "synchronous_standby_names")

    def start(self) -> None:
        in_parallel(self._configure, [it for it in self.server_hosts if it.node not in self.empty_servers])
        logins = f"""
            ALTER ROLE postgres PASSWORD '{PASSWORD}';
            CREATE ROLE replicator LOGIN REPLICATION PASSWORD '{PASSWORD}';
            """
        start_empty_cluster(self.hosts[WRITER])
        self.hosts[WRITER].shell(PSQL, stdin=logins + SCHEMA)
        if STANDBY in self.empty_servers:
            start_empty_cluster(self.hosts[STANDBY])
        else:
            self.start_standby(STANDBY, upstream=WRITER)

    def _configure(self, host: Host) -> None:
        host.shell("systemctl enable --no-reload postgresql")
        host.write(f"{SETTINGS}/local.conf", "listen_addresses = '*'\nshared_buffers = 16MB\nwal_log_hints = on\n")
        host.append(ACCESS_FILE, "".join(f"{rule}\n" for rule in ACCESS_RULES))
        host.shell("install -o postgres -m 600 /dev/stdin ~postgres/.pgpass", stdin=f"*:*:*:replicator:{PASSWORD}\n")

    def start_standby(self, server: Node, upstream: Node) -> None:
        self.hosts[server].shell(
            "cd /var/lib/postgresql/15; rm -r main\n"
            f"runuser -u postgres -- pg_basebackup -c fast -R -h {self.host_name(upstream)} -U replicator -D main\n"
            f"systemctl start {POSTGRESQL_UNIT}"
        )

    def init_options(self) -> list[str]:
        return ["--login postgres"]

    def orders(self, server: Node) -> set[int]:
        return set(
            map(int, self.hosts[server].shell(PSQL, stdin="SELECT string_agg(id::text, ' ') FROM orders").split())
        )

    def role(self, server: Node) -> Role:
        output = self.hosts[server].shell(f"{IMPATIENTLY} {PSQL}", stdin=ROLE_QUERY)
        is_writer, sender, synchronous, settings = json.loads(output)
        durability = {name: settings[name] for name in self.durability_settings}
        return Role(is_writer, self.name_of(sender or ""), frozenset(synchronous), durability)


class PostgresqlByAddress(Postgresql):
    """Pointsman's configuration has the addresses of the servers."""

    def host_name(self, server: Node) -> str:
        return server.address


class PostgresqlAlone(PostgresqlByAddress):
    """The second host has only Debian's empty cluster."""

    empty_servers = (STANDBY,)

    def init_options(self) -> list[str]:
        return ["--offline --system postgres"]

    def follow_notes(self, notes: list[str]) -> None:
        super().follow_notes([note for note in notes if "keeps its own values" not in note])


class PostgresqlPairs(Postgresql):
    """Each region's second server follows the first, and is its synchronous standby while the first is the writer."""

    name = "postgresql-pairs"
    servers = (*DATABASES.values(), *SECOND_SERVERS.values())

    def start(self) -> None:
        # A standby reports its `cluster_name` to its upstream server.
        for host in self.server_hosts:
            host.write(f"{SETTINGS}/name.conf", f"cluster_name = {host.node.name}\n")
        super().start()

        for region, first in DATABASES.items():
            second = SECOND_SERVERS[region]
            self.start_standby(second, upstream=first)
            self.hosts[first].write(f"{SETTINGS}/synchronous.conf", f"synchronous_standby_names = {second.name}\n")
            self.hosts[first].shell(f"systemctl reload {POSTGRESQL_UNIT}")
        until("a synchronous standby", lambda: self.role(WRITER).synchronous_standbys)
