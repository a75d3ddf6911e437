"""The writer's server as an operator sees it on its host. Only PostgreSQL and MariaDB have a `Service`."""

import os
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager

from lab import Lab
from layouts import WRITER, Node


def server_process(lab: Lab) -> str:
    """The ID of the writer's oldest process; empty if none is left."""
    return lab.hosts[WRITER].shell(f"pgrep --oldest --exact {lab.system.service.process} || true").strip()


def process_age(lab: Lab) -> float:
    fields = lab.hosts[WRITER].shell(f"cat /proc/{server_process(lab)}/stat").rpartition(")")[2].split()
    start_in_ticks = int(fields[19])
    return time.clock_gettime(time.CLOCK_BOOTTIME) - start_in_ticks / os.sysconf("SC_CLK_TCK")


def accepts_connections(lab: Lab) -> bool:
    """Also true for a server that is read-only."""
    with closing(lab.system.session(WRITER, WRITER)) as session:
        return session.execute(lab.system.service.idle_statement)


def accepts_commits(lab: Lab) -> bool:
    """Commits from the writer's own host. The order's number is negative, so that no client uses it."""
    with closing(lab.system.session(WRITER, WRITER)) as session:
        return session.insert(-time.monotonic_ns())


@contextmanager
def unable_to_start(lab: Lab, server: Node = WRITER) -> Iterator[None]:
    """A mistyped setting does not affect the running server, but makes each start fail."""
    host, service = lab.hosts[server], lab.system.service
    host.write(service.extra_settings, f"{service.settings_header}no_such_setting = on\n")
    yield
    host.path(service.extra_settings).unlink(missing_ok=True)
