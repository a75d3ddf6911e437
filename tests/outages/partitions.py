"""Partitions between the data centres, during which the customer still reaches every region and name server."""

import logging
import threading
import time
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager

import network
from commands import expect
from lab import Lab
from layouts import OFFICE, SERVICE_NAME, WEB_SERVERS, WRITER, Node, Place
from protocols import resolve
from servers import server_process

# The longest partition that `failover_after: 10s` must survive.
SHORT_PARTITION = 10
# The length of each partition, and the pause after it. The guard renews once a second, so the pauses let the partitions
# begin in different phases.
PARTITIONS = ((5, 20.0), (9, 20.25), (SHORT_PARTITION, 20.25), (SHORT_PARTITION, 20.25), (SHORT_PARTITION, 20.25))
# Long enough for the isolated site to read the store again.
RECONNECTION_TIME = 20


def backbone_cut(region: Place = WRITER.place) -> AbstractContextManager[None]:
    others = (place.network for place in Place if place not in (region, Place.OUTSIDE))
    return network.cut(region.network, *others)


def region_named_by(server: Node) -> Place | None:
    try:
        with network.inside(OFFICE):
            address = resolve(SERVICE_NAME, server)
    except OSError:
        return None
    return next(node.place for node in WEB_SERVERS if node.address == address)


@contextmanager
def writer_region_isolated(lab: Lab) -> Iterator[None]:
    """A resolver may ask any name server, so none may name the old region once another names the new one."""
    servers = [node for node in lab.layout.sites if node != lab.layout.witness]
    rounds: list[set[Place | None]] = []
    stopped = threading.Event()

    def keep_asking() -> None:
        previous = None
        while not stopped.wait(0.5):
            answers = {server.name: region_named_by(server) for server in servers}
            if answers != previous:
                logging.info("the name servers answer %s", {name: it and it.value for name, it in answers.items()})
            rounds.append(set(answers.values()))
            previous = answers

    threading.Thread(target=keep_asking, daemon=True).start()
    with backbone_cut():
        yield
    time.sleep(RECONNECTION_TIME)
    stopped.set()

    expect("the name servers never to name different regions", all(len(it - {None}) <= 1 for it in rounds))
    expect("some name server to answer at all times", {None} not in rounds)
    expect("all name servers to answer after the repair", None not in rounds[-1])


@contextmanager
def short_partitions(lab: Lab) -> Iterator[None]:
    before = server_process(lab)
    for length, pause in PARTITIONS:
        with backbone_cut():
            time.sleep(length)
        time.sleep(pause)
        expect("the writer to keep running", server_process(lab) == before)
    yield
