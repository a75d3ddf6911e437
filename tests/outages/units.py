"""Events that check what the manual says about the daemon's units."""

import json
import random
import time
from collections.abc import Iterator
from contextlib import contextmanager

import manual
from commands import expect, until
from hosts import Host
from installation import CONFIGURATION, DIRECTORY
from lab import Lab, Metrics

LATE_ADDRESS = "203.0.113.254"
SHUTDOWN_DELAY = 4


@contextmanager
def configured(site: Host, changes: dict[str, str]) -> Iterator[None]:
    before = site.read(CONFIGURATION)
    site.write(CONFIGURATION, manual.edited(before, changes))
    yield
    site.write(CONFIGURATION, before)
    site.shell("systemctl restart pointsman")


def status(site: Host) -> str:
    return site.shell("systemctl show --value --property=StatusText pointsman")


def refused_files(lab: Lab, _: random.Random) -> None:
    site = lab.sites[0]
    site.shell("systemctl reload pointsman")
    with configured(site, {"\nservices:": "\nbogus: 1\nservices:"}):
        expect("the reload to fail", site.shell("systemctl reload pointsman || echo failed"))
        site.shell("systemctl restart pointsman")
        until("systemd to show the saved configuration", lambda: "saved configuration" in status(site), seconds=10)


def stop_after_upgrade(lab: Lab, _: random.Random) -> None:
    site = lab.sites[0]
    with configured(site, {"\ndns: {": f"\ndns: {{shutdown_delay: {SHUTDOWN_DELAY}s, "}):
        site.shell("pointsman upgrade; sleep 3")
        began = time.monotonic()
        site.shell("systemctl stop pointsman")
        expect("the stop to be delayed", time.monotonic() - began > SHUTDOWN_DELAY)
        expect("a clean stop", "success" in site.shell("systemctl show --property=Result pointsman"))


def late_listeners(lab: Lab, _: random.Random) -> None:
    site = lab.sites[0]
    listener = f'\ntls: {{certificate: agent.pem, key: agent.key}}\nlisten:\n  tls: ["{LATE_ADDRESS}:853"]'
    with configured(site, {"\nlisten:": listener}):
        site.shell("systemctl restart pointsman")
        until("both faults to be shown", lambda: "`tls`" in status(site) and LATE_ADDRESS in status(site), seconds=10)
        site.shell(f"ip address add {LATE_ADDRESS} dev lo; chown pointsman {DIRECTORY}/agent.key")
        until("both faults to end", lambda: "no clients" not in status(site), seconds=15)
        site.shell(f"openssl s_client {LATE_ADDRESS}:853")


def ordinary_programs(lab: Lab, _: random.Random) -> None:
    """The last program maps memory as a just-in-time compiler does."""
    site = lab.sites[0]
    script = "cat /proc/loadavg /proc/1/stat && ip route && python3 -c 'import mmap; mmap.mmap(-1, 1, prot=7)'"
    region = json.dumps({"layers": {"service": [{"exec": {"argv": ["/bin/sh", "-c", script]}}]}})
    with configured(site, {"\n  us-east:\n": f"\n  local: {region}\n  us-east:\n"}):
        site.shell("systemctl reload pointsman")
        healthy = {"region": "local", "state": "healthy"}
        until("the programs to pass", lambda: healthy in Metrics(site).positive("region_health"), seconds=30)


def socket_unit(lab: Lab, _: random.Random) -> None:
    site = lab.sites[0]
    site.shell("systemctl stop pointsman; systemctl enable --now pointsman.socket; systemctl start pointsman")
    lab.until_calm()
    site.shell("pointsman upgrade")


EVENTS = (refused_files, stop_after_upgrade, late_listeners, ordinary_programs, socket_unit)
