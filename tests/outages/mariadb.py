"""MariaDB with asynchronous GTID replication, and one server in each region."""

import re
from textwrap import dedent

from commands import in_parallel, until
from evidence import Role
from hosts import Host
from layouts import STANDBY, WRITER, Node
from protocols import PASSWORD, MariadbSession
from systems import IMPATIENTLY, Service, System

HOME = "/var/lib/mysql"
SETTINGS = "/etc/mysql/mariadb.conf.d"
BACKUP = "mariadb-backup --backup --stream=xbstream --user=mysql"
DURABILITY_SETTINGS = ("sync_binlog", "innodb_flush_log_at_trx_commit")
SCHEMA = f"""
    CREATE USER root@'%' IDENTIFIED BY '{PASSWORD}';
    GRANT ALL ON *.* TO root@'%' WITH GRANT OPTION;
    CREATE USER replicator@'%' IDENTIFIED BY '{PASSWORD}';
    GRANT REPLICATION SLAVE ON *.* TO replicator@'%';
    CREATE DATABASE shop;
    CREATE TABLE shop.orders (id bigint PRIMARY KEY);
    CREATE USER app@'%';
    GRANT INSERT ON shop.orders TO app@'%';
    """


class Mariadb(System):
    name = "mariadb"
    session = MariadbSession
    service = Service(
        package="mariadb-server",
        unit="mariadb",
        process="mariadbd",
        extra_settings=f"{SETTINGS}/99-extra.cnf",
        settings_header="[mysqld]\n",
        idle_statement="DO 0",
        own_stops=("mariadb-admin shutdown",),
        reopening="mariadb -e 'SET GLOBAL read_only = OFF'",
        # The unit waits 5 s before it restarts a crashed server.
        restart_allowance=10,
    )
    # A rejoin can rename this directory.
    data = f"{HOME}/data"

    def start(self) -> None:
        self._allow_backups()
        in_parallel(self._start_server, self.server_hosts)
        self.hosts[WRITER].shell("mariadb", stdin=SCHEMA)
        follow = f"""
            SET GLOBAL read_only = ON;
            CHANGE MASTER TO MASTER_HOST = '{self.host_name(WRITER)}', MASTER_USE_GTID = slave_pos,
                MASTER_USER = 'replicator', MASTER_PASSWORD = '{PASSWORD}';
            START REPLICA;
            """
        self.hosts[STANDBY].shell("mariadb", stdin=follow)
        until("the replica to have the table", lambda: self.orders(STANDBY) == set())

    def _allow_backups(self) -> None:
        """docs/how-to/fail-over-mysql.md. A rejoin copies the writer's data through SSH."""
        first = self.hosts[WRITER]
        first.shell("ssh-keygen -q -t ed25519 -N '' -f /root/backup")
        for host in self.server_hosts:
            # The package has made a database here.
            host.shell(f"find {HOME} -mindepth 1 -delete; usermod --home {HOME} --shell /bin/sh --password '*' mysql")
            host.write(f"{HOME}/.ssh/id_ed25519", first.read("/root/backup"))
            host.write(f"{HOME}/.ssh/authorized_keys", f'restrict,command="{BACKUP}" {first.read("/root/backup.pub")}')
            # All hosts have the host key of the image.
            host.write(f"{HOME}/.ssh/known_hosts", f"*.example.com {host.read('/etc/ssh/ssh_host_ed25519_key.pub')}")
            host.write("/etc/ssh/sshd_config.d/local.conf", "UsePAM no\n")
            host.shell(f"chown -R mysql: {HOME}/.ssh; chmod -R go= {HOME}/.ssh")

    def _start_server(self, host: Host) -> None:
        settings = f"""\
            [mysqld]
            server_id = {1 + self.servers.index(host.node)}
            bind_address = 0.0.0.0
            skip_name_resolve
            datadir = {self.data}
            log_bin = binlog
            relay_log = relay
            log_slave_updates = ON
            gtid_strict_mode = ON
            sync_binlog = 1
            innodb_buffer_pool_size = 32M
            innodb_log_file_size = 16M
            """
        host.write(f"{SETTINGS}/80-local.cnf", dedent(settings))
        host.shell("mariadb-install-db --user=mysql --skip-test-db --skip-log-bin; systemctl enable --now mariadb ssh")

    def init_options(self) -> list[str]:
        return ["--login root"]

    def follow_notes(self, notes: list[str]) -> None:
        super().follow_notes([note for note in notes if "through SSH" not in note])

    def orders(self, server: Node) -> set[int]:
        return set(map(int, self.hosts[server].shell("mariadb -N", stdin="SELECT id FROM shop.orders").split()))

    def role(self, server: Node) -> Role:
        variables = ", ".join(f"@@{name} AS {name}" for name in ("read_only", *DURABILITY_SETTINGS))
        query = f"SELECT {variables}; SHOW REPLICA STATUS"
        output = self.hosts[server].shell(f"{IMPATIENTLY} mariadb --vertical", stdin=query)
        fields = dict(re.findall(r"^ *(\w+): (.*)$", output, re.MULTILINE))

        is_replicating = fields.get("Slave_IO_Running") == fields.get("Slave_SQL_Running") == "Yes"
        return Role(
            is_writer=fields["read_only"] == "0",
            upstream=self.name_of(fields["Master_Host"]) if is_replicating else None,
            durability={name: fields[name] for name in DURABILITY_SETTINGS},
        )


class DefaultMariadb(Mariadb):
    """With the data where every distribution has it."""

    data = HOME
