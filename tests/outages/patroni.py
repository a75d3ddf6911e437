"""Debian's Patroni in place of Pointsman, for comparison. The sites run only etcd."""

import json

import infrastructure
from by_hand import apply_postgresql_settings, run_init
from commands import until
from hosts import Host
from lab import Lab
from layouts import STANDBY, WRITER, Node
from postgresql import DATA, POSTGRESQL_UNIT, PSQL
from protocols import PASSWORD

API_PORT = 8008
DEFAULT_LOOP_WAIT = 10
PATRONICTL = "patronictl -c /etc/patroni/config.yml"
# What each peer adds to the shared settings of Debian's template. Patroni allows no `ttl` below 20.
SETTINGS: dict[str, dict[str, object]] = {
    "patroni": {},
    "patroni-tuned": {"synchronous_mode": True, "failsafe_mode": True, "ttl": 20, "loop_wait": 2, "retry_timeout": 9},
}


class PatroniLab(Lab):
    daemon_unit = "patroni"
    # Patroni restarts its server.
    start_server_command = "true"
    server_unit = "patroni"

    @property
    def command_hosts(self) -> list[Host]:
        return self.system.server_hosts

    def switchover_command(self, standby: Node) -> str:
        return f"{PATRONICTL} switchover --candidate {standby.name} --force"

    def dial_command(self, writer: Node) -> None:
        """The customer tries both servers."""

    def check_calm(self) -> bool:
        """Patroni has no display of its own to compare with the servers."""
        return True

    def signal_server_command(self, name: str) -> str:
        """The server shares its unit with Patroni, which must not get the signal."""
        return f"pid=$(head -n 1 {DATA}/postmaster.pid) && kill -s {name} $pid $(pgrep --parent $pid)"

    def leader(self, according_to: Host | None = None) -> Host:
        """No history moves the writer."""
        return self.hosts[WRITER]

    def until_calm(self) -> None:
        query = f"SELECT 1 FROM pg_replication_slots WHERE active AND slot_name = '{STANDBY.name}'"
        until("the standby to stream from Patroni's slot", lambda: self.leader().shell(PSQL, stdin=query), interval=2)


def configuration(lab: Lab, host: Host, peer: str) -> dict[str, object]:
    shared = {"check_timeline": True, "postgresql": {"use_pg_rewind": True, "use_slots": True}, **SETTINGS[peer]}
    api = f"{host.node.address}:{API_PORT}"
    return {
        "scope": "db",
        "name": host.node.name,
        "restapi": {"listen": api, "connect_address": api},
        "etcd3": {"hosts": [infrastructure.etcd_url(site).removeprefix("http://") for site in lab.sites]},
        "bootstrap": {"dcs": shared},
        "postgresql": {
            "listen": "*:5432",
            "connect_address": f"{host.node.address}:5432",
            "use_unix_socket": True,
            "data_dir": DATA,
            "bin_dir": "/usr/lib/postgresql/15/bin",
            "config_dir": "/etc/postgresql/15/main",
            "parameters": {"unix_socket_directories": "/var/run/postgresql"},
            "authentication": {
                "superuser": {"username": "postgres", "password": PASSWORD},
                "replication": {"username": "replicator", "password": PASSWORD},
            },
        },
    }


def install(lab: Lab, peer: str) -> None:
    """Patroni adopts the servers. They and etcd get the same settings as under Pointsman."""
    postgresql, etcd = (step["settings"] for step in run_init(lab) if step["settings"])
    apply_postgresql_settings(lab, postgresql)
    infrastructure.start_etcd(lab, etcd)
    for host in lab.system.server_hosts:
        host.write("/etc/patroni/config.yml", json.dumps(configuration(lab, host, peer)))
        host.shell(f"systemctl disable --no-reload postgresql; systemctl stop {POSTGRESQL_UNIT}")
    lab.hosts[WRITER].shell("systemctl enable --now patroni")
    until("Patroni to start the writer", lambda: lab.system.has_writer_in(WRITER.place))
    lab.hosts[STANDBY].shell("systemctl enable --now patroni")
    lab.until_calm()
    if SETTINGS[peer].get("synchronous_mode"):
        until("a synchronous standby", lambda: lab.system.role(WRITER).synchronous_standbys)
