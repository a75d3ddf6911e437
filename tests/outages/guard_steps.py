"""Kills or freezes the writer's guard while it restarts its server, while the host shuts down, and after a bar."""

import logging
import random
import threading
import time
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from dataclasses import dataclass
from http.client import HTTPException

import manual
import network
from commands import expect, until
from faults import signal_writer, web_server_failing, writer_cut_off
from guards import GUARD, keys_in_etcd, signal_command, until_guarded, without_automation
from hosts import Host
from installation import UNITS
from lab import Lab
from layouts import WRITER
from servers import accepts_commits

# Longer than the watchdog's 3 s, so that systemd notices a frozen guard while the step is under way.
STEP_TIME = 4
# For how long a partition continues after the lease has ended.
AFTER_LEASE = 5


def guard_process(lab: Lab) -> int:
    """0 if the guard is not running."""
    return int(lab.hosts[WRITER].shell(f"systemctl show --value --property=MainPID {GUARD}"))


def counts_as_stopped(lab: Lab) -> bool:
    """A promotion takes a record without a lease as the proof that the writer has stopped."""
    keys = keys_in_etcd(lab)
    return "guard" in keys and "lease" not in keys


@contextmanager
def no_commit_without_lease(lab: Lab) -> Iterator[None]:
    commits: list[float] = []
    stopped = threading.Event()

    def keep_trying() -> None:
        while not stopped.wait(0.25):
            with suppress(OSError, HTTPException):
                # The second read excludes a guard that has registered again in the meantime.
                if counts_as_stopped(lab) and accepts_commits(lab) and counts_as_stopped(lab):
                    logging.info("the writer has committed without a lease")
                    commits.append(time.monotonic())

    threading.Thread(target=keep_trying, daemon=True).start()
    try:
        yield
    finally:
        stopped.set()
    expect("no commit while etcd has the guard's record without a lease", not commits)


def database_port_blocked(lab: Lab) -> AbstractContextManager[None]:
    """The guard still reaches etcd, and the job on the writer's host still commits."""
    port = lab.system.session.port
    return network.dropped(f"to {WRITER.address} dport {port}", f"from {WRITER.address} sport {port}")


def allow_longer_loss(workstation: Host, directory: str) -> None:
    """The guard reports the job's commits behind the blocked port. With the default limit, the failover would ask."""
    path = f"{directory}/pointsman.yaml"
    limit = "maximum_lag_time_on_failover: 60s\n      failover_after:"
    workstation.write(path, manual.edited(workstation.read(path), {"failover_after:": limit}))


@dataclass(frozen=True)
class Interruption:
    signal: str
    is_cut: bool

    @contextmanager
    def _step_without_failover(self, lab: Lab) -> Iterator[None]:
        host, service = lab.hosts[WRITER], lab.system.service
        with without_automation(lab), no_commit_without_lease(lab):
            with writer_cut_off(lab) if self.is_cut else nullcontext():
                yield
                if self.is_cut:
                    until("the lease to end", lambda: "lease" not in keys_in_etcd(lab))
                time.sleep(AFTER_LEASE)
            # No watchdog ends a guard that was frozen before it was ready.
            host.shell(signal_command("CONT"), check=False)
            until_guarded(lab)
            host.shell(service.reopening)

    def during_restart(self, lab: Lab, _: random.Random) -> None:
        host, unit = lab.hosts[WRITER], lab.system.service.unit
        slow_start = f"{UNITS}/{unit}.service.d/slow.conf"
        host.write(slow_start, f"[Service]\nExecStartPre=/bin/sleep {STEP_TIME}\n")
        host.shell("systemctl daemon-reload")

        def is_starting() -> bool:
            return host.shell(f"systemctl show --value --property=SubState {unit}").strip() == "start-pre"

        with self._step_without_failover(lab):
            signal_writer(lab, "KILL")
            until("the crashed server to be restarted", is_starting, seconds=10, interval=0.1)
            host.shell(signal_command(self.signal))
        host.shell(f"rm {slow_start}; systemctl daemon-reload")

    def during_shutdown(self, lab: Lab, _: random.Random) -> None:
        host, unit = lab.hosts[WRITER], lab.system.service.unit
        # systemd stops this unit just before the server.
        interruption = f"""\
[Unit]
After={unit}.service
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStop=/bin/kill -s {self.signal} {guard_process(lab)}
ExecStop=/bin/sleep {STEP_TIME}
"""
        host.write(f"{UNITS}/interruption.service", interruption)
        host.shell("systemctl start interruption")
        with self._step_without_failover(lab):
            host.shut_down()
            host.boot()

    @contextmanager
    def during_confirmation(self, lab: Lab) -> Iterator[None]:
        """The guard exits when it reads the bar. Its next process would confirm the stop, and gets the signal."""
        host, first = lab.hosts[WRITER], guard_process(lab)
        # A hidden writer whose application passes its check would be barred only after an approval.
        with no_commit_without_lease(lab), database_port_blocked(lab), web_server_failing(lab):
            until("the barred guard to exit", lambda: guard_process(lab) != first, seconds=110, interval=0.25)
            with writer_cut_off(lab) if self.is_cut else nullcontext():
                until("the guard to be restarted", lambda: guard_process(lab), seconds=20, interval=0.02)
                host.shell(signal_command(self.signal))
                logging.info("the restarted guard got SIG%s, and etcd has %s", self.signal, sorted(keys_in_etcd(lab)))
                yield
        host.shell(signal_command("CONT"), check=False)
