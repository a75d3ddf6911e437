"""What a customer runs besides Pointsman: DNS, PostgreSQL, etcd and Prometheus."""

import json
from textwrap import dedent

import manual
from commands import in_parallel
from hosts import Host
from lab import HTTP_PORT, POSTGRESQL_UNIT, Lab
from layouts import DATABASES, MONITOR, NETWORK, OFFICE, RESOLVER, STANDBY, WRITER
from pager import PAGER_PORT

PASSWORD = "outages"
PSQL = "runuser -u postgres -- /usr/lib/postgresql/15/bin/psql -qAt -v ON_ERROR_STOP=1"
PARENT_ZONE = "/etc/nsd/example.com.zone"
HOST_TTL = 30


def start_dns(lab: Lab) -> None:
    """NSD serves the root zone too, so that Unbound never asks a real root server."""
    parent, resolver = lab.hosts[MONITOR], lab.hosts[RESOLVER]
    server = f"{MONITOR.domain_name}."
    apex = f"$TTL {HOST_TTL}\n@ SOA {server} hostmaster.example.com. 1 1h 15m 14d 1\n"
    apex += f"@ NS {server}\n{server} A {MONITOR.address}\n"
    parent.write("/etc/nsd/root.zone", f"{apex}example.com. NS {server}\n")
    parent.write(PARENT_ZONE, apex + "".join(f"{node.name} A {node.address}\n" for node in DATABASES.values()))
    nsd = f"""\
        server:
            ip-address: {MONITOR.address}
        zone:
            name: .
            zonefile: /etc/nsd/root.zone
        zone:
            name: example.com
            zonefile: {PARENT_ZONE}
        """
    parent.write("/etc/nsd/nsd.conf", dedent(nsd))
    parent.shell("systemctl start nsd")
    unbound = f"""\
        server:
            interface: {RESOLVER.address}
            access-control: {NETWORK} allow
            root-hints: /etc/unbound/root.hints
            module-config: iterator
            do-ip6: no
        """
    resolver.write("/etc/unbound/root.hints", f". NS {server}\n{server} A {MONITOR.address}\n")
    resolver.write("/etc/unbound/unbound.conf", dedent(unbound))
    resolver.write("/etc/default/unbound", "ROOT_TRUST_ANCHOR_UPDATE=false\n")
    resolver.shell("systemctl start unbound")


def delegate(lab: Lab, records: str) -> None:
    lab.hosts[MONITOR].append(PARENT_ZONE, f"{records}\n")
    lab.hosts[MONITOR].shell("systemctl restart nsd")


def start_postgresql(lab: Lab) -> None:
    in_parallel(configure_server, lab.databases)
    schema = f"""
        ALTER ROLE postgres PASSWORD '{PASSWORD}';
        CREATE ROLE replicator LOGIN REPLICATION PASSWORD '{PASSWORD}';
        CREATE ROLE app LOGIN;
        CREATE TABLE orders (id bigint PRIMARY KEY);
        GRANT ALL ON orders TO app;
        """
    # A rejoin renames the data directory, which an overlay allows only for a directory that is not in the image.
    lab.hosts[WRITER].shell("cd /var/lib/postgresql/15; cp -a main copy; rm -r main; mv copy main")
    lab.hosts[WRITER].shell(f"systemctl start {POSTGRESQL_UNIT}; {PSQL}", stdin=schema)
    lab.hosts[STANDBY].shell(
        "cd /var/lib/postgresql/15; rm -r main\n"
        f"runuser -u postgres -- pg_basebackup -c fast -R -h {WRITER.domain_name} -U replicator -D main\n"
        f"systemctl start {POSTGRESQL_UNIT}"
    )


def configure_server(host: Host) -> None:
    host.shell("systemctl enable --no-reload postgresql")
    host.write("/etc/postgresql/15/main/conf.d/local.conf", "listen_addresses = '*'\nshared_buffers = 16MB\n")
    rules = [f"all app {NETWORK} trust", f"all all {NETWORK} scram-sha-256", f"replication all {NETWORK} scram-sha-256"]
    host.append("/etc/postgresql/15/main/pg_hba.conf", "".join(f"host {rule}\n" for rule in rules))
    host.shell("install -o postgres -m 600 /dev/stdin ~postgres/.pgpass", stdin=f"*:*:*:replicator:{PASSWORD}\n")


def change_postgresql(lab: Lab, settings: str) -> None:
    for host in lab.databases:
        host.write("/etc/postgresql/15/main/conf.d/failover.conf", settings)
        host.shell(f"systemctl restart {POSTGRESQL_UNIT}")


def is_primary(host: Host) -> bool:
    return host.shell(f"{PSQL} -c 'SELECT pg_is_in_recovery()'", check=False).strip() == "f"


def etcd_url(site: Host) -> str:
    return f"http://{site.node.address}:2379"


def start_etcd(lab: Lab, settings: str) -> None:
    """`settings` has a common paragraph, and one for each site."""
    common, *own = settings.split("\n\n")

    def start_member(site: Host) -> None:
        # The interval halves the idle load. The election timeout keeps its default.
        site.write("/etc/default/etcd", f"ETCD_HEARTBEAT_INTERVAL=200\n{common}\n{own[lab.sites.index(site)]}\n")
        site.shell("systemctl enable --no-reload etcd; systemctl start etcd")

    in_parallel(start_member, lab.sites)


def start_prometheus(lab: Lab) -> None:
    """docs/operations/monitoring.md. The pager takes the place of Alertmanager."""
    targets = [f"{site.node.address}:{HTTP_PORT}" for site in lab.sites]
    configuration = {
        "global": {"scrape_interval": "5s", "evaluation_interval": "5s"},
        "rule_files": [f"{manual.EXAMPLES}/prometheus/alerts.yml"],
        "scrape_configs": [{"job_name": "pointsman", "static_configs": [{"targets": targets}]}],
        "alerting": {"alertmanagers": [{"static_configs": [{"targets": [f"{OFFICE.address}:{PAGER_PORT}"]}]}]},
    }
    lab.hosts[MONITOR].write("/etc/prometheus/prometheus.yml", json.dumps(configuration))
    lab.hosts[MONITOR].shell("systemctl start prometheus")
