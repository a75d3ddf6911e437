"""Maintenance and faults of the writer's guard."""

import itertools
import logging
import random
import time
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from pathlib import Path

import manual
from commands import expect, until
from faults import Fault, writer_cut_off
from history import Event
from infrastructure import etcdctl
from installation import UNITS, guard_options, install_guard
from lab import Lab
from layouts import WRITER
from partitions import SHORT_PARTITION
from postgresql import POSTGRESQL_UNIT, PSQL
from servers import accepts_connections, server_process

GUARD = "pointsman-guard-db"
RELEASED = Path(__file__).parents[1] / "released/guard"
DROP_INS = f"{UNITS}/{POSTGRESQL_UNIT}.service.d"
# The commands that bring the guard into each of its phases.
PHASES = {
    "starting": f"systemctl stop {GUARD}; systemctl start --no-block {GUARD}; sleep 2",
    "registering": f"systemctl restart {GUARD}",
    "stopping": f"systemctl stop --no-block {GUARD}",
    "slow shutdown": f"systemctl stop --no-block {POSTGRESQL_UNIT}; sleep 1",
}


def keys_in_etcd(lab: Lab) -> set[str]:
    """The kinds of keys about the writer's guard, such as `guard` and `lease`."""
    prefix = f"/pointsman/guards/db/{WRITER.place.value}/"
    keys = etcdctl(lab.sites[0], f"get --prefix --keys-only {prefix}").split()
    return {key.partition(prefix)[2].partition("/")[0] for key in keys if prefix in key}


def until_guarded(lab: Lab) -> None:
    """In a trial without guards, waits only for the writer."""

    def is_ready() -> bool:
        has_lease = not lab.guards or {"guard", "lease"} <= keys_in_etcd(lab)
        return has_lease and accepts_connections(lab)

    until("the guarded writer", is_ready)


def until_reported(lab: Lab, command: str, text: str) -> None:
    until(f"`{command}` to say `{text}`", lambda: text in lab.sites[0].shell(command, check=False), interval=3)


@contextmanager
def without_automation(lab: Lab) -> Iterator[None]:
    lab.sites[0].shell("pointsman automation off --expires 1h --reason maintenance")
    yield
    lab.until_calm()
    lab.sites[0].shell("pointsman automation on --reason 'maintenance is over'")


def uninstall(lab: Lab) -> None:
    lab.hosts[WRITER].shell(manual.code_block(lab.hosts[WRITER], "guard-a-database", "--uninstall"))
    expect("etcd to have no record of a removed guard", "guard" not in keys_in_etcd(lab))
    expect("no unit of a removed guard to be left", not list(lab.hosts[WRITER].path(UNITS).glob(f"{GUARD}*")))


@contextmanager
def maintained(lab: Lab) -> Iterator[None]:
    host, before = lab.hosts[WRITER], server_process(lab)
    uninstall(lab)
    refused = f"systemctl enable pointsman; pointsman guard db eu-west --install {guard_options(lab)} 2>&1"
    expect("a second site to be prevented", "would run as a site" in host.shell(refused, check=False))
    host.shell("systemctl disable pointsman")
    host.shell("install -m 600 /etc/pointsman/pointsman.yaml /etc/pointsman/private.yaml")
    failing = f"pointsman guard db eu-west --install {guard_options(lab)} -c /etc/pointsman/private.yaml 2>&1"
    expect("an unreadable configuration to be noticed", "was undone" in host.shell(failing, check=False))
    expect("no drop-in to be left", not list(host.path(DROP_INS).iterdir()))
    for _ in range(2):
        install_guard(lab, host)
    host.shell(f"systemctl restart {GUARD}")
    until_guarded(lab)
    expect("the writer to keep running", server_process(lab) == before)
    yield


def server_restarted(lab: Lab, _: random.Random) -> None:
    host = lab.hosts[WRITER]
    host.shell(PSQL, stdin="CREATE UNLOGGED TABLE cache AS SELECT generate_series(1, 1000)")
    host.shell(f"systemctl restart {POSTGRESQL_UNIT}")
    expect("a clean shutdown", host.shell(PSQL, stdin="SELECT count(*) FROM cache").strip() == "1000")


def restarted_without_etcd(lab: Lab, _: random.Random) -> None:
    """The guard cannot withdraw, so it stops the server in the end. Both must return without an operator."""
    with without_automation(lab):
        with writer_cut_off(lab):
            lab.hosts[WRITER].shell(f"systemctl restart --no-block {GUARD}; sleep 5")
            expect("the guard to wait for etcd", server_process(lab))
            until("the writer to be stopped", lambda: not server_process(lab), seconds=10)
            time.sleep(3)
        until_guarded(lab)


def released_units(lab: Lab, _: random.Random) -> None:
    host = lab.hosts[WRITER]
    with without_automation(lab):
        uninstall(lab)
        unit = manual.localised((RELEASED / "pointsman-guard.service").read_text())
        host.write(
            f"{UNITS}/pointsman-guard.service", manual.edited(unit, {"eu-west": f"eu-west {guard_options(lab)}"})
        )
        host.write(f"{DROP_INS}/override.conf", (RELEASED / "override.conf").read_text())
        host.shell(f"systemctl stop {POSTGRESQL_UNIT}; systemctl daemon-reload; systemctl enable --now pointsman-guard")
        until_guarded(lab)
    until_reported(lab, "pointsman doctor", "BindsTo")


def released_units_replaced(lab: Lab, _: random.Random) -> None:
    host, before = lab.hosts[WRITER], server_process(lab)
    with without_automation(lab):
        host.shell(f"rm {DROP_INS}/override.conf; systemctl daemon-reload; systemctl disable --now pointsman-guard")
        install_guard(lab, host)
    expect("the writer to keep running", server_process(lab) == before)


def server_outside_its_unit(lab: Lab, _: random.Random) -> None:
    start = "systemd-run --scope pg_ctlcluster --skip-systemctl-redirect 15 main start"
    lab.hosts[WRITER].shell(f"systemctl stop {POSTGRESQL_UNIT}; {start}")
    until_reported(lab, "pointsman workflow ready", f"runs outside {POSTGRESQL_UNIT}")


def signal_command(signal: str) -> str:
    return f"systemctl kill --kill-whom=main --signal={signal} {GUARD}"


def interrupt(lab: Lab, phase: str, signal: str, is_cut: bool) -> None:
    """A promotion relies on a record without a lease, so the writer must be gone before etcd shows that."""
    logging.info("SIG%s in the phase `%s`, %s a partition", signal, phase, "with" if is_cut else "without")
    host, before = lab.hosts[WRITER], server_process(lab)
    # A guard that is cut off cannot finish a restart.
    first, then = (PHASES[phase], ":") if phase in {"starting", "registering"} else (":", PHASES[phase])
    host.shell(first)
    with writer_cut_off(lab) if is_cut else nullcontext():
        host.shell(f"{then}; {signal_command(signal)} || true")
        time.sleep(1)
        while "guard" in (keys := keys_in_etcd(lab)) and server_process(lab) == before:
            expect("the writer to stop before its lease ends", "lease" in keys)
            time.sleep(0.5)
        expect("the writer to outlive a guard without a record", phase != "starting" or server_process(lab) == before)
    host.shell(signal_command("CONT"), check=False)
    until("the units to start", lambda: host.shell(f"systemctl start {GUARD} {POSTGRESQL_UNIT}; echo started"))
    until_guarded(lab)


def in_each_phase(signal: str) -> Event:
    def guard_interrupted(lab: Lab, _: random.Random) -> None:
        host = lab.hosts[WRITER]
        host.write(
            f"{DROP_INS}/slow.conf", "[Service]\nExecStop=\nExecStop=sh -c 'tail --pid=$$MAINPID -f /dev/null'\n"
        )
        host.shell("systemctl daemon-reload")
        with without_automation(lab):
            for phase, is_cut in itertools.product(PHASES, [False, True]):
                interrupt(lab, phase, signal, is_cut)
        host.shell(f"rm {DROP_INS}/slow.conf; systemctl daemon-reload")

    return guard_interrupted


@contextmanager
def briefly_frozen(lab: Lab) -> Iterator[None]:
    """The watchdog must allow a pause that is much longer than the `WatchdogSec` of the unit."""
    host, before = lab.hosts[WRITER], server_process(lab)
    for _ in range(2):
        host.shell(f"{signal_command('STOP')}; sleep {SHORT_PARTITION}; {signal_command('CONT')}")
        time.sleep(SHORT_PARTITION)
        expect("the writer to keep running", server_process(lab) == before)
    yield


def cut_off_with(signal: str) -> Fault:
    @contextmanager
    def fault(lab: Lab) -> Iterator[None]:
        with writer_cut_off(lab):
            lab.hosts[WRITER].shell(signal_command(signal))
            yield

    return fault


@contextmanager
def host_paused(lab: Lab) -> Iterator[None]:
    with writer_cut_off(lab):
        lab.hosts[WRITER].set_paused(True)
        yield
    lab.hosts[WRITER].set_paused(False)
