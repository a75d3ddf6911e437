"""Debian's PostgreSQL with the paths and the unit of PGDG's RPM packages, beside a `postgres_exporter`."""

import shutil

from commands import in_parallel
from hosts import Host
from installation import UNITS
from lab import Lab
from layouts import STANDBY, WRITER
from postgresql import ACCESS_RULES, PSQL, SCHEMA, Postgresql
from protocols import PASSWORD

PROGRAMS = "/usr/pgsql-15/bin"
DATA = "/var/lib/pgsql/15/data"
UNIT = f"""\
[Unit]
After=network-online.target

[Service]
Type=notify
User=postgres
Group=postgres
Environment=PGDATA={DATA}/
ExecStart={PROGRAMS}/postmaster -D ${{PGDATA}}
ExecReload=/bin/kill -HUP $MAINPID
KillMode=mixed
KillSignal=SIGINT
TimeoutSec=0

[Install]
WantedBy=multi-user.target
"""
EXPORTER = """\
[Service]
User=postgres
ExecStart=/usr/local/bin/postgres_exporter infinity

[Install]
WantedBy=multi-user.target
"""


def without_package_and_polkit(lab: Lab) -> None:
    """The hosts get the bare program. One has it outside the usual directories."""
    for host in [*lab.sites, *lab.system.server_hosts]:
        for name in ["pointsman.service", "pointsman.socket", "polkit.service"]:
            host.path(f"/lib/systemd/system/{name}").unlink()
        host.path(f"{UNITS}/multi-user.target.wants/pointsman.service").unlink(missing_ok=True)
        shutil.rmtree(host.path("/etc/pointsman"))
        for accounts in ["passwd", "group", "shadow", "gshadow"]:
            lines = host.read(f"/etc/{accounts}").splitlines(keepends=True)
            host.write(f"/etc/{accounts}", "".join(it for it in lines if not it.startswith("pointsman:")))
        host.path("/usr/lib/sysusers.d/pointsman.conf").unlink()
    shutil.move(lab.sites[0].path("/usr/bin/pointsman"), lab.sites[0].path("/usr/sbin/pointsman"))


class PostgresqlRpm(Postgresql):
    """The configuration is in the data directory. Without `wal_log_hints`, a rejoin must copy all data."""

    name = "postgresql-rpm"

    def start(self) -> None:
        in_parallel(self._lay_out, self.server_hosts)
        writer = self.hosts[WRITER]
        writer.shell(f"cd /; runuser -u postgres -- {PROGRAMS}/initdb --no-sync -A peer -D {DATA}")
        writer.append(f"{DATA}/postgresql.conf", "listen_addresses = '*'\nshared_buffers = 16MB\n")
        writer.write(f"{DATA}/pg_hba.conf", "".join(f"{it}\n" for it in ["local all all peer", *ACCESS_RULES]))
        logins = f"""
            ALTER ROLE postgres PASSWORD '{PASSWORD}';
            CREATE ROLE replicator LOGIN REPLICATION PASSWORD '{PASSWORD}';
            """
        writer.shell(f"systemctl enable --now postgresql-15; {PSQL}", stdin=logins + SCHEMA)

        copy = f"{PROGRAMS}/pg_basebackup -c fast -R -h {self.host_name(WRITER)} -U replicator -D {DATA}"
        self.hosts[STANDBY].shell(
            f"cd /; runuser -u postgres -- env PGPASSWORD={PASSWORD} {copy}; systemctl enable --now postgresql-15"
        )

    def _lay_out(self, host: Host) -> None:
        host.write(f"{UNITS}/postgresql-15.service", UNIT)
        host.write(f"{UNITS}/exporter.service", EXPORTER)
        host.shell(
            "mkdir /usr/pgsql-15; cp -a /usr/lib/postgresql/15/* /usr/pgsql-15\n"
            "install -d -o postgres -g postgres -m 700 /var/lib/pgsql /var/lib/pgsql/15\n"
            "cp /usr/bin/sleep /usr/local/bin/postgres_exporter; systemctl enable --now exporter"
        )

    def follow_notes(self, notes: list[str]) -> None:
        super().follow_notes([note for note in notes if "wal_log_hints" not in note])
