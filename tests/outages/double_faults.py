"""Faults of Pointsman's own hosts that follow each other, and must not stop the last writer."""

import logging
import random
import re
import time
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager

import network
from commands import expect, until
from faults import Fault, cut_off, powered_off
from guards import keys_in_etcd, until_guarded
from lab import Lab
from layouts import LON1, STANDBY, WRITER, Place

# A guard stands down about 40 s after a site is lost.
BETWEEN_FAULTS = 50
# Longer than a guard that still vouched would let its writer run.
WITNESS_REBOOT = 30
ETCD_PORT = 2479
# A site that is left alone has paged by then.
PAGE_TIME = 55
# The cached answer expires, and the resolver gives up on the lost name server.
RESOLVER_TIME = 15


def one_after_another(first: Place, second: Place) -> Fault:
    @contextmanager
    def fault(lab: Lab) -> Iterator[None]:
        with powered_off(first)(lab):
            time.sleep(BETWEEN_FAULTS)
            logging.info("SECOND FAULT: %s loses power", second.value)
            with powered_off(second)(lab):
                yield

    return fault


@contextmanager
def witness_rebooted_after_failover(lab: Lab) -> Iterator[None]:
    with powered_off(WRITER.place)(lab):
        time.sleep(BETWEEN_FAULTS)
        logging.info("SECOND FAULT: the witness reboots")
        with powered_off(LON1.place)(lab):
            time.sleep(WITNESS_REBOOT)
        yield


@contextmanager
def witness_away(lab: Lab) -> Iterator[None]:
    """Begins once the guard has stood down. The witness may be started earlier than the end."""
    witness = lab.hosts[LON1]
    witness.shell("systemctl stop pointsman")
    until("the guard to stand down", lambda: "stood-down" in keys_in_etcd(lab), seconds=90, interval=2)
    yield
    witness.shell("systemctl start pointsman")


def witness_away_and_back(lab: Lab, _: random.Random) -> None:
    with witness_away(lab):
        pass
    until_guarded(lab)


@contextmanager
def writer_region_cut_off_as_witness_returns(lab: Lab) -> Iterator[None]:
    with cut_off(WRITER.place)(lab):
        lab.hosts[LON1].shell("systemctl start --no-block pointsman")
        yield


@contextmanager
def primary_forced(lab: Lab) -> Iterator[None]:
    """docs/how-to/guard-a-database.md, "If etcd has lost its quorum"."""
    survivor = lab.hosts[STANDBY]
    force = f"pointsman guard db {STANDBY.place.value} --force-primary --reason 'etcd is lost'"
    refusal = survivor.shell(f"! {force} 2>&1")
    expect("a refusal while all is well", "has a quorum" in refusal or "is a running primary" in refusal)

    with powered_off(LON1.place)(lab), powered_off(WRITER.place)(lab):
        time.sleep(PAGE_TIME)
        logging.info("operator: %s", survivor.shell(f"{force} 2>&1"))
        site = next(it for it in lab.sites if it.node.place is STANDBY.place)
        logging.info(
            "operator: %s", site.shell(f"pointsman dial shop {STANDBY.place.value}=100 --reason 'forced' 2>&1")
        )
        time.sleep(RESOLVER_TIME)
        yield

    status = "systemctl show --property=StatusText 'pointsman-guard-db.service'"
    until("the guard to vouch again", lambda: "the server may run" in survivor.shell(status), interval=2)

    def has_rejoined() -> bool:
        # The rejoin asks if the old primary has commits of its own.
        status = site.shell("pointsman status 2>&1", check=False)
        if approval := re.search(r"pointsman workflow approve rejoin\S+ --question \w+", status):
            site.shell(f"{approval[0]} --reason 'the commits are saved'")
        return lab.system.is_replicating()

    until("the old primary to rejoin", has_rejoined, seconds=180, interval=3)


def guards_without_etcd(_: Lab) -> AbstractContextManager[None]:
    """A firewall rule closes etcd's port to the database hosts. The sites and the clients still reach both."""
    return network.dropped(*(f"from {it.address} ipproto tcp dport {ETCD_PORT}" for it in (WRITER, STANDBY)))
