"""The effect and the repair of each kind of event. Most are the faults of the scenarios, at any host."""

import logging
import random
import threading
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext

import disks
import faults
import guards
import history
import network
import partitions
from chaos_history import Event, Kind
from commands import StepError, in_parallel
from hosts import Host
from installation import with_bundle
from lab import Lab
from layouts import DATABASES, STANDBY, WRITER, Node, Place
from postgresql import DATA, PG_CTL

SNAPSHOT = "/var/backups/snapshot"


class Power:
    """A host has power once all events that have taken it away are repaired."""

    def __init__(self, hosts: list[Host]) -> None:
        self._cuts: Counter[Host] = Counter()
        self._paused: set[Host] = set()
        # Held while a host is switched, and while an event begins or is repaired there.
        self._locks = {host: threading.RLock() for host in hosts}

    def is_usable(self, host: Host) -> bool:
        return not self._cuts[host] and host not in self._paused

    @contextmanager
    def hold(self, hosts: list[Host]) -> Iterator[bool]:
        """Keeps other events from switching these hosts. Yields whether they all run."""
        with ExitStack() as stack:
            for host in sorted(hosts, key=lambda it: it.node.name):
                stack.enter_context(self._locks[host])
            yield all(map(self.is_usable, hosts))

    @contextmanager
    def cut(self, hosts: list[Host], is_clean: bool = False) -> Iterator[None]:
        def switch_off(host: Host) -> None:
            with self.hold([host]) as runs:
                self._cuts[host] += 1
                self._paused.discard(host)
                if runs and is_clean:
                    host.shut_down()
                elif self._cuts[host] == 1:
                    host.power_off()

        def switch_on(host: Host) -> None:
            with self.hold([host]):
                if self._cuts[host] == 1:
                    host.boot()
                self._cuts[host] -= 1

        in_parallel(switch_off, hosts)
        yield
        in_parallel(switch_on, hosts)

    @contextmanager
    def pause(self, host: Host) -> Iterator[None]:
        with self.hold([host]) as runs:
            if runs:
                self._paused.add(host)
                host.set_paused(True)
        yield
        with self.hold([host]):
            if host in self._paused:
                host.set_paused(False)
                self._paused.remove(host)


class Effects:
    def __init__(self, lab: Lab) -> None:
        self._lab = lab
        self.power = Power(list(lab.hosts.values()))

    def take_snapshots(self) -> None:
        """As a volume's snapshot, this has the state that a crash would leave."""
        stop, resume = (self._lab.signal_server_command(name) for name in ["STOP", "CONT"])
        for host in self._lab.system.server_hosts:
            host.shell(f"{stop}; cp -a {DATA} {SNAPSHOT}; {resume}; rm {SNAPSHOT}/postmaster.pid")

    def shells_of(self, event: Event) -> list[Host]:
        """The hosts that must run when the event begins, and when it is repaired."""
        match event.kind, event.target:
            case Kind.POWER_CUT | Kind.SITE_POWER_CUT | Kind.SHUTDOWN | Kind.PAUSE, _:
                return []
            case Kind.CUT_OFF | Kind.FIREWALL | Kind.SITE_WITHOUT_RESOLVER, _:
                return []
            case Kind.RELOAD | Kind.ETCD_FROZEN, None:
                return self._lab.sites
            case _, Node() as node:
                return [self._lab.hosts[node]]
            case _:
                return []

    def of(self, event: Event) -> AbstractContextManager[None]:
        """Entering the context begins the event, and leaving it repairs it."""
        match event.target:
            case Node() as node if node in self._lab.system.servers:
                return self._at_server(event.kind, node)
            case Node() as node:
                return self._at_site(event.kind, self._lab.hosts[node])
            case Place() as region:
                return self._in_region(event.kind, region)
            case (one, other):
                return faults.link_cut(one, other)(self._lab)
            case _:
                return self._anywhere(event)

    def _at_server(self, kind: Kind, node: Node) -> AbstractContextManager[None]:
        lab, host = self._lab, self._lab.hosts[node]
        unit = lab.system.service.unit
        lasting: dict[Kind, Callable[[], AbstractContextManager[None]]] = {
            Kind.POWER_CUT: lambda: self.power.cut([host]),
            Kind.SHUTDOWN: lambda: self.power.cut([host], is_clean=True),
            Kind.PAUSE: lambda: self.power.pause(host),
            Kind.CUT_OFF: lambda: faults.writer_cut_off(lab, node),
            Kind.FIREWALL: lambda: faults.writer_behind_firewall(lab, node),
            Kind.KILL: lambda: faults.writer_killed(lab, node),
            Kind.FREEZE: lambda: faults.writer_frozen(lab, node),
            Kind.CRASH_LOOP: lambda: faults.writer_crash_loop(lab, node),
            Kind.OVERLOAD: lambda: faults.writer_overloaded(lab, node),
            Kind.DISK_HANGS: lambda: disks.hanging(host, disks.DATA_DISK),
            Kind.DISK_FULL: lambda: self._full_disk(host),
            Kind.STOP: lambda: between(host, f"systemctl stop --no-block {unit}", lab.start_server_command),
            Kind.GUARD_FROZEN: lambda: between(host, guards.signal_command("STOP"), guards.signal_command("CONT")),
        }
        if kind in lasting:
            return lasting[kind]()

        match kind:
            case Kind.CRASH:
                faults.signal_writer(lab, "KILL", node)
            case Kind.GUARD_KILLED:
                host.shell(guards.signal_command("KILL"), check=False)
            case Kind.SERVER_RESTART:
                host.shell(f"systemctl restart --no-block {unit}")
            case Kind.RESTORE:
                self._restore(host)
            case _:
                self._reinstall(host)
        return nullcontext()

    def _at_site(self, kind: Kind, site: Host) -> AbstractContextManager[None]:
        match kind:
            case Kind.SITE_POWER_CUT:
                return self.power.cut([site])
            case Kind.ETCD_FROZEN:
                return faults.etcd_frozen(self._lab, [site])
            case Kind.SITE_DISK_HANGS:
                return disks.hanging(site, disks.STATE_DIRECTORY)
            case Kind.SITE_STARVED:
                return faults.starved(self._lab, site)
            case Kind.SITE_WITHOUT_RESOLVER:
                return faults.without_resolver(site)
            case Kind.SITE_RESTART:
                site.shell("systemctl restart --no-block pointsman")
            case _:
                self._reinstall(site)
        return nullcontext()

    @contextmanager
    def _in_region(self, kind: Kind, region: Place) -> Iterator[None]:
        lab = self._lab
        if kind is Kind.REGION_POWER_CUT:
            hosts = [host for node, host in lab.hosts.items() if node.place is region]
            # The cut also silences the web server. It ends before the hosts boot.
            with ExitStack() as power, faults.cut_off(region)(lab):
                power.enter_context(self.power.cut(hosts))
                yield
        elif kind is Kind.APPLICATION_FAILS:
            with faults.web_server_failing(lab, region):
                yield
        else:
            with partitions.backbone_cut(region) if kind is Kind.REGION_ISOLATED else faults.cut_off(region)(lab):
                yield

    def _anywhere(self, event: Event) -> AbstractContextManager[None]:
        match event.kind:
            case Kind.REPLICATION_CUT:
                return network.cut(WRITER.address, STANDBY.address)
            case Kind.PACKET_LOSS:
                return network.lossy()
            case Kind.ETCD_FROZEN:
                return faults.etcd_frozen(self._lab)
            case Kind.RELOAD:
                history.reload(self._lab, random.Random(event.number))
            case Kind.SWITCHOVER:
                self._switch_over()
            case _:
                self._promote_by_hand()
        return nullcontext()

    @contextmanager
    def _full_disk(self, host: Host) -> Iterator[None]:
        """A server that has died of the full disk needs a start."""
        with disks.full(host):
            yield
        host.shell(self._lab.start_server_command)

    def _restore(self, host: Host) -> None:
        unit = self._lab.server_unit
        host.shell(f"systemctl stop --no-block {unit}; systemctl kill --signal=KILL {unit}; sleep 1", check=False)
        host.shell(f"rm -rf {DATA}; cp -a {SNAPSHOT} {DATA}; systemctl start --no-block {unit}")

    def _reinstall(self, host: Host) -> None:
        bundle = self._lab.bundles[host.node]
        output = with_bundle(self._lab, host, bundle, "timeout 100 pointsman install --yes - 2>&1", check=False)
        logging.info("%s", output.strip().replace("\n", "\n    "))

    def _running_standby(self) -> Node:
        for server in DATABASES.values():
            if self.power.is_usable(self._lab.hosts[server]) and self._lab.system.is_standby(server):
                return server
        raise StepError("no standby answers")

    def _switch_over(self) -> None:
        self._order(self._lab.switchover_command(self._running_standby()))

    def _promote_by_hand(self) -> None:
        standby = self._running_standby()
        self._lab.hosts[standby].shell(f"cd /; {PG_CTL} promote --no-wait")
        if command := self._lab.dial_command(standby):
            self._order(command)

    def _order(self, command: str) -> None:
        """A refusal is an outcome like any other."""
        if host := next(filter(self.power.is_usable, self._lab.command_hosts), None):
            output = host.shell(f"timeout 90 {command} 2>&1", check=False)
            logging.info("%s: %s\n    %s", host.node.name, command, output.strip().replace("\n", "\n    "))


@contextmanager
def between(host: Host, begin: str, end: str) -> Iterator[None]:
    host.shell(begin)
    yield
    host.shell(end, check=False)
