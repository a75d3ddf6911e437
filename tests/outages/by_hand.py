"""Sets Pointsman up for PostgreSQL or MariaDB without bundles, with the manual steps that `init` prints."""

import logging
import re
import shutil

import infrastructure
import mariadb
from hosts import Host
from installation import DIRECTORY, PrintedStep, follow, host_at, init_options, parse_steps
from lab import Lab
from layouts import NETWORK, STANDBY
from postgresql import ACCESS_FILE, POSTGRESQL_UNIT, SETTINGS
from protocols import PASSWORD


def install(lab: Lab) -> None:
    for step in run_init(lab):
        command = step["command"] or ""
        if step["host"]:
            logging.info("init: %s", step["text"])
            host = host_at(lab, step["host"])
            if "copy this directory" in step["text"]:
                copy_files(lab.sites[0], host)
            if lab.guards or not command.startswith("pointsman guard"):
                host.shell(f"cd {DIRECTORY}\n{command}")
        elif command.startswith("psql") and step["settings"]:
            lab.sites[0].shell(f"cd {DIRECTORY}; export PGPASSWORD={PASSWORD}\n{command}")
            apply_postgresql_settings(lab, step["settings"])
        elif command.startswith("mariadb") and step["settings"]:
            lab.sites[0].shell(f"cd {DIRECTORY}\n{command.replace(' -p ', f' -p{PASSWORD} ')}")
            apply_mariadb_settings(lab, step["settings"])
        elif "/etc/default/etcd" in step["text"] and step["settings"]:
            for other in lab.sites[1:]:
                copy_files(lab.sites[0], other)
            infrastructure.start_etcd(lab, step["settings"])
        else:
            follow(lab, step)
    infrastructure.start_prometheus(lab)


def run_init(lab: Lab) -> list[PrintedStep]:
    options = [f"--to {DIRECTORY}", *init_options(lab)]
    if len(lab.sites) > 1 or lab.guards or lab.daemon_unit == "patroni":
        options.append(f"--etcd {','.join(map(infrastructure.etcd_url, lab.sites))}")
    lab.sites[0].write("/root/admin.password", PASSWORD)
    return parse_steps(lab.sites[0].shell(f"cd /root; umask 027; pointsman init database -o json {' '.join(options)}"))


def apply_postgresql_settings(lab: Lab, settings: str) -> None:
    for host in lab.system.server_hosts:
        host.write(f"{SETTINGS}/failover.conf", settings)
        host.append(ACCESS_FILE, "".join(f"host {it} all {NETWORK} scram-sha-256\n" for it in ["all", "replication"]))
        host.shell(f"systemctl restart {POSTGRESQL_UNIT}")


def apply_mariadb_settings(lab: Lab, settings: str) -> None:
    """Comments among the settings have the statements for servers that are running."""
    statements = dict(re.findall(r"^# +on (every server|each replica): (.+)$", settings, re.MULTILINE))
    for host in lab.system.server_hosts:
        host.write(f"{mariadb.SETTINGS}/90-failover.cnf", f"[mysqld]\n{settings}")
        host.shell("mariadb", stdin=statements["every server"])
    lab.hosts[STANDBY].shell("mariadb", stdin=statements["each replica"])


def copy_files(source: Host, target: Host) -> None:
    shutil.copytree(source.path(DIRECTORY), target.path(DIRECTORY), dirs_exist_ok=True)
