"""A Patroni cluster with two members and its own etcd in each region. The second region has a standby cluster."""

import json

from commands import in_parallel, until
from hosts import Host
from layouts import DATABASES, SECOND_SERVERS, STANDBY, VOTERS, WRITER, Node, Place
from postgresql import ACCESS_RULES, PSQL, SCHEMA, Postgresql
from protocols import PASSWORD

CONFIGURATION = "/etc/patroni/config.yml"
API_PORT = 8008
# Patroni reads the timeline of its own server through a replication connection.
LOCAL_REPLICATION = ["local replication all trust", "host replication all samehost scram-sha-256"]


class PatroniClusters(Postgresql):
    name = "patroni-clusters"
    servers = (*DATABASES.values(), *SECOND_SERVERS.values())
    voters = tuple(VOTERS.values())
    elects = True
    # Patroni sets `synchronous_standby_names` according to the roles.
    durability_settings = ("fsync", "synchronous_commit")

    def start(self) -> None:
        in_parallel(self._start_etcd, [self.hosts[node] for node in self.voters])
        self._start_member(WRITER)
        query = "SELECT 1 FROM pg_roles WHERE rolname = 'replicator'"
        until("Patroni to create its roles", lambda: self.hosts[WRITER].shell(PSQL, stdin=query))
        self.hosts[WRITER].shell(PSQL, stdin=SCHEMA)

        # The first member of a cluster becomes its leader.
        in_parallel(self._start_member, [SECOND_SERVERS[WRITER.place], STANDBY])
        self._start_member(SECOND_SERVERS[STANDBY.place])
        until("a synchronous standby", lambda: self.role(WRITER).synchronous_standbys)

    def _start_etcd(self, host: Host) -> None:
        url = f"http://{host.node.address}:2379"
        host.write("/etc/default/etcd", f"ETCD_LISTEN_CLIENT_URLS={url}\nETCD_ADVERTISE_CLIENT_URLS={url}\n")
        host.shell("systemctl enable --now etcd")

    def _start_member(self, server: Node) -> None:
        def has_role() -> bool:
            role = self.role(server)
            return role.is_writer or role.upstream is not None

        self.hosts[server].write(CONFIGURATION, json.dumps(self._configuration(server)))
        self.hosts[server].shell("systemctl enable --now patroni")
        until(f"Patroni to start {server.name}", has_role, seconds=120, interval=2)

    def _configuration(self, server: Node) -> dict[str, object]:
        api = f"{server.address}:{API_PORT}"
        return {
            "scope": server.place.value,
            "name": server.name,
            "restapi": {"listen": api, "connect_address": api},
            "etcd3": {"hosts": [f"{VOTERS[server.place].address}:2379"]},
            "bootstrap": {"dcs": self._dynamic_configuration(server.place)},
            "postgresql": {
                "listen": f"*:{self.session.port}",
                "connect_address": f"{self.host_name(server)}:{self.session.port}",
                "use_unix_socket": True,
                "data_dir": "/var/lib/postgresql/15/patroni",
                "bin_dir": "/usr/lib/postgresql/15/bin",
                "basebackup": {"checkpoint": "fast"},
                "parameters": {"unix_socket_directories": "/var/run/postgresql"},
                "authentication": {
                    "superuser": {"username": "postgres", "password": PASSWORD},
                    "replication": {"username": "replicator", "password": PASSWORD},
                },
            },
        }

    def _dynamic_configuration(self, region: Place) -> dict[str, object]:
        """`ttl`, `loop_wait` and `retry_timeout` keep their defaults."""
        settings: dict[str, object] = {
            "synchronous_mode": True,
            "postgresql": {
                "pg_hba": ["local all all peer", *LOCAL_REPLICATION, *ACCESS_RULES],
                # The level `log` keeps the errors of the jobs on the standbys out of the journal.
                "parameters": {"shared_buffers": "16MB", "log_min_messages": "log"},
            },
        }
        if region is not WRITER.place:
            hosts = ",".join(map(self.host_name, self.servers_in(WRITER.place)))
            settings["standby_cluster"] = {"host": hosts, "port": self.session.port}
        return settings

    def host_name(self, server: Node) -> str:
        return server.address

    def follow_notes(self, notes: list[str]) -> None:
        """Each note ends with YAML or with rules. They are applied to both clusters."""
        for note in notes:
            text, _, settings = note.partition(":\n")
            if "pg_hba" in text:
                rules = ["local all all peer", *LOCAL_REPLICATION, *ACCESS_RULES, *settings.splitlines()]
                settings = json.dumps({"postgresql": {"pg_hba": rules}})
            for server in DATABASES.values():
                edit = f"patronictl -c {CONFIGURATION} edit-config -q --force --apply -"
                self.hosts[server].shell(edit, stdin=settings)
