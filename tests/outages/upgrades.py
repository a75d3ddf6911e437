"""The steps of docs/how-to/upgrade.md, from the package of an earlier release. The customer keeps committing."""

import logging
import random
from collections.abc import Iterator
from contextlib import contextmanager

from commands import expect, run
from guards import GUARD, until_guarded
from history import Event
from hosts import ENVIRONMENT, Host
from installation import install_guard
from lab import Lab
from layouts import MONITOR, STANDBY, WRITER
from maintenance import until_protected

# run.py puts both packages into the hosts' image.
EARLIER_PACKAGE = "/earlier.deb"
PRESENT_PACKAGE = "/pointsman_*.deb"
UPGRADED = "/root/upgraded"


def install_earlier_release(lab: Lab) -> None:
    for host in lab.hosts.values():
        enter = ["unshare", "--net", f"--root={host.path('/')}", "env", "-i", *ENVIRONMENT]
        run(*enter, "sh", "-ec", f"dpkg --purge pointsman; dpkg --install {EARLIER_PACKAGE}")


def hosts_in_order(lab: Lab) -> list[Host]:
    return [*lab.sites, lab.hosts[STANDBY], lab.hosts[WRITER]]


def upgrade(lab: Lab, host: Host) -> None:
    logging.info("upgrading %s", host.node.name)
    host.shell(f"dpkg --install {PRESENT_PACKAGE}; touch {UPGRADED}")

    if host not in lab.sites:
        server = f"systemctl show --value --property=MainPID {lab.system.service.unit}"
        before = host.shell(server)
        host.shell(f"systemctl restart 'pointsman-agent-*'; systemctl restart {GUARD}")
        install_guard(lab, host)
        expect(f"the server on {host.node.name} to keep running", host.shell(server) == before)

    outdated = host.shell("sleep 5; ls -l /proc/[0-9]*/exe 2>/dev/null | grep 'pointsman.*deleted' || true")
    expect(f"no earlier program to run on {host.node.name}: {outdated}", not outdated)
    until_protected(lab)


def first_hosts(count: int) -> Event:
    def begin_upgrade(lab: Lab, _: random.Random) -> None:
        for host in hosts_in_order(lab)[:count]:
            upgrade(lab, host)
        until_guarded(lab)
        logging.info("%s leads", lab.leader().node.name)

    return begin_upgrade


@contextmanager
def completed_afterwards(lab: Lab) -> Iterator[None]:
    yield
    until_protected(lab)
    for host in hosts_in_order(lab):
        if not host.path(UPGRADED).exists():
            upgrade(lab, host)

    lab.hosts[MONITOR].shell(f"dpkg --install {PRESENT_PACKAGE}; systemctl reload prometheus")
    lab.sites[0].shell("pointsman doctor --skip workflows")
