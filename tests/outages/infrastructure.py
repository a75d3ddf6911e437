"""What a customer runs besides Pointsman and the database: DNS, etcd and Prometheus."""

import json
from textwrap import dedent

import manual
from commands import in_parallel
from hosts import Host
from lab import HTTP_PORT, BaseLab, Lab
from layouts import MONITOR, NETWORK, OFFICE, RESOLVER
from pager import PAGER_PORT

PARENT_ZONE = "/etc/nsd/example.com.zone"
HOST_TTL = 30
ETCDCTL_VARIABLES = "/etc/pointsman/etcd/etcdctl.env"


def start_dns(lab: BaseLab) -> None:
    """NSD serves the root zone too, so that Unbound never asks a real root server."""
    parent, resolver = lab.hosts[MONITOR], lab.hosts[RESOLVER]
    server = f"{MONITOR.domain_name}."
    apex = f"$TTL {HOST_TTL}\n@ SOA {server} hostmaster.example.com. 1 1h 15m 14d 1\n"
    apex += f"@ NS {server}\n{server} A {MONITOR.address}\n"
    parent.write("/etc/nsd/root.zone", f"{apex}example.com. NS {server}\n")
    parent.write(PARENT_ZONE, apex + "".join(f"{node.name} A {node.address}\n" for node in lab.named_nodes))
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


def delegate(lab: BaseLab, records: str) -> None:
    lab.hosts[MONITOR].append(PARENT_ZONE, f"{records}\n")
    lab.hosts[MONITOR].shell("systemctl restart nsd")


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


def start_single_etcd(site: Host) -> str:
    """An etcd that exists before Pointsman is installed. Returns its URL."""
    url = etcd_url(site)
    site.write("/etc/default/etcd", f"ETCD_LISTEN_CLIENT_URLS={url}\nETCD_ADVERTISE_CLIENT_URLS={url}\n")
    site.shell("systemctl enable --now etcd")
    return url


def etcdctl(site: Host, arguments: str) -> str:
    """Asks the member of a site, whether `install` runs it or not."""
    if site.path(ETCDCTL_VARIABLES).exists():
        return site.shell(f"env $(cat {ETCDCTL_VARIABLES}) etcdctl {arguments}")
    return site.shell(f"etcdctl --endpoints={etcd_url(site)} {arguments}")


def move_etcd_leader(lab: Lab, site: Host) -> None:
    statuses = {it: etcdctl(it, "endpoint status").split(", ") for it in lab.sites}
    leader = next(it for it, (_, _, _, _, leads, *_) in statuses.items() if leads == "true")
    command = f"move-leader {statuses[site][1]}"
    if leader.node == lab.layout.witness and leader.path(ETCDCTL_VARIABLES).exists():
        # Only the other sites have the login `root`.
        endpoint = leader.read(ETCDCTL_VARIABLES).split()[0]
        lab.sites[0].shell(f"env $(cat {ETCDCTL_VARIABLES}) {endpoint} etcdctl {command}")
    else:
        etcdctl(leader, command)


def start_prometheus(lab: BaseLab) -> None:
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
