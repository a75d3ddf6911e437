"""Each fault is a context manager that breaks something, and repairs it on exit.

A fault of the writer hits the first writer, unless it is given another server.
"""

import itertools
import logging
import shlex
import signal
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext

import network
from commands import expect, in_parallel
from hosts import Host
from infrastructure import HOST_TTL
from installation import CONFIGURATION
from lab import Lab
from layouts import DATABASES, NETWORK, RESOLVER, STANDBY, WRITER, Node, Place
from servers import unable_to_start

Fault = Callable[[Lab], AbstractContextManager[None]]
# A place, or a function that finds it when the fault begins.
Where = Place | Callable[[Lab], Place]
REPLICATION_LAG = 2
UNIT_NUMBERS = itertools.count(1)


def outer_site(lab: Lab) -> Place:
    """The most important site outside the regions: the witness, or else the leader."""
    return (lab.layout.witness or lab.leader().node).place


def follower_site(lab: Lab) -> Place:
    return next(site.node.place for site in lab.sites if site is not lab.leader())


def locate(where: Where, lab: Lab) -> Place:
    return where if isinstance(where, Place) else where(lab)


def nothing(_: Lab) -> AbstractContextManager[None]:
    return nullcontext()


def signal_writer(lab: Lab, name: str, server: Node = WRITER) -> None:
    lab.hosts[server].shell(lab.signal_server_command(name), check=False)


@contextmanager
def writer_killed(lab: Lab, server: Node = WRITER) -> Iterator[None]:
    """The server stays down. A guard would restart it, so with guards it also cannot start."""
    with unable_to_start(lab, server) if lab.guards else nullcontext():
        signal_writer(lab, "KILL", server)
        yield
    lab.hosts[server].shell(lab.start_server_command)


@contextmanager
def writer_frozen(lab: Lab, server: Node = WRITER) -> Iterator[None]:
    """The kernel still accepts connections, and a guard keeps running."""
    signal_writer(lab, "STOP", server)
    yield
    signal_writer(lab, "CONT", server)


@contextmanager
def writer_powered_off(lab: Lab) -> Iterator[None]:
    lab.hosts[WRITER].power_off()
    yield
    lab.hosts[WRITER].boot()


@contextmanager
def mariadb_socket_enabled(lab: Lab) -> Iterator[None]:
    """As after an installation of Debian 12's package. From the next boot, systemd listens on the server's port."""
    lab.hosts[WRITER].shell("systemctl enable mariadb.socket")
    yield


def writer_cut_off(_: Lab, server: Node = WRITER) -> AbstractContextManager[None]:
    return network.cut(server.address, NETWORK)


def writer_behind_firewall(lab: Lab, server: Node = WRITER) -> AbstractContextManager[None]:
    """A new rule admits only the application to the database's port. The guard still reaches etcd."""
    # A site may run on a database host.
    blocked = {*lab.system.servers, *lab.layout.sites} - {server}
    port = lab.system.session.port
    return network.dropped(
        *(f"from {node.address} to {server.address} dport {port}" for node in blocked),
        *(f"from {server.address} to {node.address} sport {port}" for node in blocked),
    )


def cut_off(place: Place) -> Fault:
    """The hosts of a data centre reach only each other."""
    return lambda _: network.cut(place.network, *(other.network for other in Place if other is not place))


def writer_region_without_uplink(_: Lab) -> AbstractContextManager[None]:
    """Only the link to the other region, which carries the replication, keeps working."""
    return network.cut(WRITER.place.network, *(other.network for other in Place if other not in DATABASES))


def powered_off(where: Where) -> Fault:
    @contextmanager
    def fault(lab: Lab) -> Iterator[None]:
        place = locate(where, lab)
        hosts = [host for node, host in lab.hosts.items() if node.place is place]
        # The cut silences all hosts at the same instant, and the web server too.
        with cut_off(place)(lab):
            in_parallel(Host.power_off, hosts)
            yield
        in_parallel(Host.boot, hosts)

    return fault


def link_cut(one: Where, other: Where) -> Fault:
    return lambda lab: network.cut(locate(one, lab).network, locate(other, lab).network)


def without_resolver(site: Host) -> AbstractContextManager[None]:
    """The customer's resolver still reaches the site."""
    return network.dropped(f"from {site.node.address} to {RESOLVER.address} dport 53")


@contextmanager
def leader_without_resolver(lab: Lab) -> Iterator[None]:
    with without_resolver(lab.leader()):
        # The addresses of the database servers must expire first.
        time.sleep(HOST_TTL + 10)
        yield


@contextmanager
def repeated(host: Host, begin: str, lasts: float, end: str, rests: float) -> Iterator[None]:
    """Alternates between two shell commands, for at most ten minutes."""
    loop = f"while :; do {begin}; sleep {lasts}; {end}; sleep {rests}; done"
    unit = f"fault-{next(UNIT_NUMBERS)}"
    host.shell(f"systemd-run --unit={unit} --property=RuntimeMaxSec=600 sh -c {shlex.quote(loop)}")
    yield
    # The unit is gone if the host has rebooted.
    host.shell(f"systemctl stop {unit} || true; {end}", check=False)


def writer_crash_loop(lab: Lab, server: Node = WRITER) -> AbstractContextManager[None]:
    return repeated(lab.hosts[server], lab.signal_server_command("KILL"), 10, lab.start_server_command, 7)


def writer_overloaded(lab: Lab, server: Node = WRITER) -> AbstractContextManager[None]:
    """The server runs for a fifth of the time, so it is slow but commits."""
    return repeated(lab.hosts[server], lab.signal_server_command("STOP"), 0.8, lab.signal_server_command("CONT"), 0.2)


def writer_host_overloaded(lab: Lab) -> AbstractContextManager[None]:
    """The same for the server, the site and the member of etcd together."""
    units = f"{lab.server_unit} pointsman pointsman-etcd"
    stop, resume = (f"systemctl kill --signal={name} {units}" for name in ("STOP", "CONT"))
    return repeated(lab.hosts[WRITER], stop, 0.8, resume, 0.2)


def packets_lost(_: Lab) -> AbstractContextManager[None]:
    return network.lossy()


def until_logged(message: str, fault: Fault) -> Fault:
    """The fault ends as soon as the leader site logs a message."""

    @contextmanager
    def brief_fault(lab: Lab) -> Iterator[None]:
        leader = lab.leader()
        journal = f"timeout 60 journalctl --follow --lines=0 --output=cat --unit={lab.daemon_unit}"
        with fault(lab):
            leader.shell(f"grep --quiet {shlex.quote(message)} < <({journal} 2>&1)")
        logging.info("the fault has ended")
        yield

    return brief_fault


def starved(lab: Lab, host: Host) -> AbstractContextManager[None]:
    """As on a host that swaps."""
    pid = int(host.shell(f"systemctl show --value --property=MainPID {lab.daemon_unit}"))
    expect("the daemon to run", pid)
    return repeated(host, f"kill -STOP {pid}", 0.9, f"kill -CONT {pid}", 0.1)


def leader_starved(lab: Lab) -> AbstractContextManager[None]:
    return starved(lab, lab.leader())


@contextmanager
def check_mistyped(lab: Lab) -> Iterator[None]:
    """The first check is that of the writer's region."""

    def edit(old: str, new: str) -> None:
        for site in lab.sites:
            site.write(CONFIGURATION, site.read(CONFIGURATION).replace(old, new, 1))
            site.shell("pointsman reload")

    edit("/healthz", "/helthz")
    yield
    edit("/helthz", "/healthz")


def with_commits_in_flight(fault: Fault) -> Fault:
    """The other region lacks the writer's last commits, as it would under a load that is higher than the suite's."""

    @contextmanager
    def fault_after_lag(lab: Lab) -> Iterator[None]:
        standbys = [server.address for server in lab.system.servers_in(STANDBY.place)]
        with ExitStack() as stack:
            with network.cut(WRITER.address, *standbys):
                time.sleep(REPLICATION_LAG)
                stack.enter_context(fault(lab))
            yield

    return fault_after_lag


def briefly(seconds: float, fault: Fault) -> Fault:
    """The fault has already ended when the context is entered, so no operator reacts to it."""

    @contextmanager
    def brief_fault(lab: Lab) -> Iterator[None]:
        with fault(lab):
            time.sleep(seconds)
        logging.info("the fault has ended")
        yield

    return brief_fault


@contextmanager
def switchover(lab: Lab) -> Iterator[None]:
    """No fault, but the clients pause as in one. The judge flags a refusal, because the writer then stays."""
    output = lab.command_hosts[0].shell(f"timeout 100 {lab.switchover_command(STANDBY)} 2>&1", check=False)
    logging.info("%s", output.strip().replace("\n", "\n    "))
    yield


@contextmanager
def web_server_failing(lab: Lab, region: Place = WRITER.place) -> Iterator[None]:
    lab.failing_web_servers.add(region)
    yield
    lab.failing_web_servers.discard(region)


@contextmanager
def both_web_servers_failing(lab: Lab) -> Iterator[None]:
    """As after a bad release, whose rollback reaches the standby's region first."""
    lab.failing_web_servers.update(DATABASES)
    yield
    lab.failing_web_servers.remove(STANDBY.place)
    time.sleep(5)
    lab.failing_web_servers.clear()


@contextmanager
def etcd_frozen(lab: Lab, sites: list[Host] | None = None) -> Iterator[None]:
    """At all sites, unless some are given."""
    in_parallel(lambda site: site.signal_unit("etcd pointsman-etcd", signal.SIGSTOP), sites or lab.sites)
    yield
    in_parallel(lambda site: site.signal_unit("etcd pointsman-etcd", signal.SIGCONT), sites or lab.sites)
