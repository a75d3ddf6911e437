"""Restarts, crashes and reboots, and the procedures of docs/how-to/maintain.md."""

import logging
import random
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial

import manual
from commands import expect, until
from evidence import Restart
from faults import signal_writer, writer_cut_off
from guards import until_guarded, without_automation
from hosts import Host
from infrastructure import etcd_url
from lab import Lab
from layouts import STANDBY, WRITER, Node
from postgresql import POSTGRESQL_UNIT
from servers import accepts_connections, process_age, server_process

PAGE = "maintain"
# Where make-root.sh keeps the servers' packages.
PACKAGES = "/var/cache/upgrades"
# With the server's start, this fits into the 25 s for which a guard's report protects a stopped writer.
LONG_STOP = 15
# Longer than the 13 s after which a guard stops its writer, and shorter than its lease of 18 s.
LONG_PARTITION = 14
# The time that a guard may need to reach etcd after a partition.
RECONNECTION_TIME = 2
# Long enough for a wrong restart to show, and shorter than a failover, whose rejoin starts the server.
STOP_WATCH = 10
# The customer must keep committing for this long after a restart, before the next step begins.
REST = 10


def command(host: Host, containing: str, changes: dict[str, str] | None = None) -> str:
    return manual.edited(manual.code_block(host, PAGE, containing), changes or {})


def measure_restart(lab: Lab, name: str, action: Callable[[], object], held_down: float = 0) -> None:
    """Measures what the server itself needs to stop and to start. The judge compares the customer's pause with that.

    `held_down` is the time for which the action keeps the server from serving.
    """
    logging.info("restart: %s", name)
    old, began = server_process(lab), time.monotonic()
    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(action)
        lab.hosts[WRITER].shell(f"timeout 60 tail --pid={old} --sleep-interval=0.1 --follow /dev/null")
        stop_time = time.monotonic() - began
        until(f"the writer to return after {name}", partial(accepts_connections, lab), interval=0.1)
        start_time = process_age(lab)
        running.result()
    logging.info("the server took %.1f s to stop, and %.1f s to start", stop_time, start_time)

    allowance = lab.system.service.restart_allowance
    time.sleep(allowance + REST)
    lab.restarts.append(Restart(name, began, time.monotonic(), max(stop_time, held_down) + start_time, allowance))
    lab.until_calm()


@contextmanager
def writer_restarted(lab: Lab) -> Iterator[None]:
    """A third restart would be a crash loop."""
    host, unit = lab.hosts[WRITER], lab.system.service.unit
    restart = partial(host.shell, command(host, f"systemctl restart {POSTGRESQL_UNIT}", {POSTGRESQL_UNIT: unit}))
    measure_restart(lab, "a restart", restart)
    if lab.guards:
        slow_restart = f"sleep {LONG_STOP} & systemctl stop {unit}; wait; systemctl start {unit}"
        measure_restart(lab, "a slow restart", partial(host.shell, slow_restart), held_down=LONG_STOP)
    else:
        measure_restart(lab, "a second restart", restart)
    yield


@contextmanager
def writer_crashed(lab: Lab) -> Iterator[None]:
    """PostgreSQL's other processes briefly outlive the main one, as they do after the kernel's OOM killer."""
    measure_restart(lab, "a crash", lambda: lab.hosts[WRITER].shell(f"kill -KILL {server_process(lab)}"))
    measure_restart(lab, "a crash of all processes", partial(signal_writer, lab, "KILL"))
    yield


@contextmanager
def writer_crashed_once(lab: Lab) -> Iterator[None]:
    """Debian's unit does not restart PostgreSQL."""
    lab.hosts[WRITER].shell(f"kill -KILL {server_process(lab)}")
    yield
    lab.hosts[WRITER].shell(lab.start_server_command)


@contextmanager
def long_partition(lab: Lab) -> Iterator[None]:
    def partition() -> None:
        with writer_cut_off(lab):
            time.sleep(LONG_PARTITION)

    measure_restart(lab, "the guard's stop", partition, held_down=LONG_PARTITION + RECONNECTION_TIME)
    yield


def stop_for_good(lab: Lab, stop: str) -> None:
    logging.info("stop: %s", stop)
    lab.hosts[WRITER].shell(stop)
    until("the server's processes to end", lambda: not server_process(lab), seconds=10, interval=0.2)
    deadline = time.monotonic() + STOP_WATCH
    while time.monotonic() < deadline:
        expect(f"`{stop}` not to be undone", not server_process(lab))
        time.sleep(0.2)


def stopped_and_started(lab: Lab, _: random.Random) -> None:
    service = lab.system.service
    with without_automation(lab):
        for stop in [f"systemctl stop {service.unit}", *service.own_stops[:-1]]:
            stop_for_good(lab, stop)
            lab.hosts[WRITER].shell(f"systemctl start {service.unit}")
            until_guarded(lab)
            lab.hosts[WRITER].shell(service.reopening)


@contextmanager
def writer_stopped(lab: Lab) -> Iterator[None]:
    stop_for_good(lab, lab.system.service.own_stops[-1])
    yield
    lab.hosts[WRITER].shell(lab.start_server_command)


def reboot(host: Host) -> None:
    logging.info("rebooting %s", host.node.name)
    host.shut_down(command(host, "systemctl reboot"))
    host.boot()


@contextmanager
def writer_rebooted(lab: Lab) -> Iterator[None]:
    reboot(lab.hosts[WRITER])
    yield


@contextmanager
def writer_rebooted_and_started(lab: Lab) -> Iterator[None]:
    reboot(lab.hosts[WRITER])
    until("the writer to return", partial(accepts_connections, lab), interval=0.1)
    yield


@contextmanager
def writer_shut_down(lab: Lab) -> Iterator[None]:
    lab.hosts[WRITER].shut_down()
    yield
    lab.hosts[WRITER].boot()


def until_protected(lab: Lab) -> None:
    """The sites' metrics can be older than the last step, so the servers are asked first."""
    until("the standby to replicate", lab.system.is_replicating, seconds=180, interval=2)
    lab.until_calm()


def upgrade_package(lab: Lab, server: Node) -> None:
    logging.info("upgrading %s", server.name)
    host, package = lab.hosts[server], lab.system.service.package
    from_file = {"apt-get install --only-upgrade postgresql-15": f"dpkg --install {PACKAGES}/{package}_*.deb"}
    host.shell(f"export DEBIAN_FRONTEND=noninteractive\n{command(host, '--only-upgrade', from_file)}")
    until_protected(lab)


def switch_over(lab: Lab, target: Node) -> None:
    logging.info("switching over to %s", target.name)
    site = lab.sites[0]
    site.shell(command(site, f"--to {target.place.value}"))
    until(f"{target.name} to be promoted", partial(lab.system.has_writer_in, target.place), seconds=120, interval=2)
    until_protected(lab)


def upgraded_and_rebooted(lab: Lab, _: random.Random) -> None:
    """Each server is worked on while it is the standby."""
    upgrade_package(lab, STANDBY)
    switch_over(lab, STANDBY)
    upgrade_package(lab, WRITER)
    reboot(lab.hosts[WRITER])
    until_protected(lab)
    switch_over(lab, WRITER)


def replace_etcd_member(lab: Lab) -> None:
    """`init` numbers the members in the order of the sites, so `m3` is at the last site."""
    *others, replaced = lab.sites
    logging.info("replacing the etcd member at %s", replaced.node.name)
    workstation = others[0]
    export = f"export ETCDCTL_ENDPOINTS={','.join(map(etcd_url, others))}"
    inspection = f"{export}\netcdctl endpoint health\netcdctl member list"

    replaced.shell("systemctl stop etcd\nmv /var/lib/etcd/pointsman /var/lib/etcd/pointsman.removed")
    # The remaining members may have to elect a leader first.
    until("the remaining members to be healthy", lambda: workstation.shell(inspection), seconds=30)
    members = (line.split(", ") for line in workstation.shell(inspection).splitlines())
    identity = next(fields[0] for fields in members if "m3" in fields)

    addition = f"etcdctl member add m3 --peer-urls=http://{replaced.node.address}:2380"
    workstation.shell(f"{export}\netcdctl member remove {identity}\n{addition}")
    replaced.shell("echo ETCD_INITIAL_CLUSTER_STATE=existing >>/etc/default/etcd\nsystemctl restart etcd")
    check = f"{export}\nexec 2>&1\netcdctl endpoint health --cluster"
    until("three healthy members", lambda: workstation.shell(check).count("is healthy") == len(lab.sites), seconds=30)


@contextmanager
def sites_maintained(lab: Lab) -> Iterator[None]:
    """The reboot comes second, so that etcd then needs the new member unless that is the one to reboot."""
    before = server_process(lab)
    replace_etcd_member(lab)
    lab.until_calm()
    reboot(lab.leader())
    lab.until_calm()
    until_guarded(lab)
    expect("the writer to keep running", server_process(lab) == before)
    yield
