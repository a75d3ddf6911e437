"""Turns a seed into a history: a few events that overlap at random. Nobody writes down the expected outcome."""

import itertools
import random
from dataclasses import dataclass
from enum import StrEnum

from layouts import DATABASES, STANDBY, WRITER, Layout, Node, Place

EVENTS = (2, 5)
# Each range of seconds is equally likely. They lie within, around and beyond the product's timers.
GAPS = ((0, 3), (3, 15), (15, 30), (45, 70))
DURATIONS = ((2, 12), (12, 30), (30, 70), (70, 110))
# The share of histories in which the operator answers pages before the last repair.
ATTENDED_SHARE = 0.6

Target = Node | Place | tuple[Place, Place] | None


class Kind(StrEnum):
    """chaos_events.py has the effect of each."""

    POWER_CUT = "power-cut"
    SHUTDOWN = "shutdown"
    PAUSE = "pause"
    CUT_OFF = "cut-off"
    FIREWALL = "firewall"
    CRASH = "crash"
    KILL = "kill"
    STOP = "stop"
    FREEZE = "freeze"
    CRASH_LOOP = "crash-loop"
    OVERLOAD = "overload"
    DISK_HANGS = "disk-hangs"
    DISK_FULL = "disk-full"
    REGION_POWER_CUT = "region-power-cut"
    REGION_CUT_OFF = "region-cut-off"
    REGION_ISOLATED = "region-isolated"
    LINK_CUT = "link-cut"
    REPLICATION_CUT = "replication-cut"
    PACKET_LOSS = "packet-loss"
    SITE_POWER_CUT = "site-power-cut"
    ETCD_FROZEN = "etcd-frozen"
    SWITCHOVER = "switchover"
    PROMOTION_BY_HAND = "promotion-by-hand"
    RESTORE = "restore"
    GUARD_KILLED = "guard-killed"
    GUARD_FROZEN = "guard-frozen"
    SITE_DISK_HANGS = "site-disk-hangs"
    SITE_STARVED = "site-starved"
    SITE_WITHOUT_RESOLVER = "site-without-resolver"
    APPLICATION_FAILS = "application-fails"
    SERVER_RESTART = "server-restart"
    SITE_RESTART = "site-restart"
    RELOAD = "reload"
    REINSTALLATION = "reinstallation"


# These concern parts that a peer does not have, or manages itself.
ONLY_POINTSMAN = {
    Kind.STOP,
    Kind.GUARD_KILLED,
    Kind.GUARD_FROZEN,
    Kind.SITE_DISK_HANGS,
    Kind.SITE_STARVED,
    Kind.SITE_WITHOUT_RESOLVER,
    Kind.APPLICATION_FAILS,
    Kind.SERVER_RESTART,
    Kind.SITE_RESTART,
    Kind.RELOAD,
    Kind.REINSTALLATION,
}
# These have no repair.
INSTANT = {
    Kind.CRASH,
    Kind.SWITCHOVER,
    Kind.PROMOTION_BY_HAND,
    Kind.RESTORE,
    Kind.GUARD_KILLED,
    Kind.SERVER_RESTART,
    Kind.SITE_RESTART,
    Kind.RELOAD,
    Kind.REINSTALLATION,
}
# All other kinds have the weight 1.
WEIGHTS = {Kind.POWER_CUT: 4, Kind.REGION_POWER_CUT: 2, Kind.LINK_CUT: 2, Kind.CUT_OFF: 2, Kind.SWITCHOVER: 2}


@dataclass(frozen=True)
class Event:
    # Counts from 1, and does not change when other events are left out.
    number: int
    kind: Kind
    target: Target
    # In seconds, from the beginning of the history.
    begins: float
    lasts: float

    def __str__(self) -> str:
        parts = self.target if isinstance(self.target, tuple) else (self.target,)
        names = [part.name if isinstance(part, Node) else part.value for part in parts if part]
        return " ".join([f"{self.number}.", self.kind, *names])


@dataclass(frozen=True)
class History:
    seed: int
    layout: Layout
    events: tuple[Event, ...]
    is_attended: bool


def targets(kind: Kind, layout: Layout) -> list[Target]:
    """The first writer and its region are listed twice."""
    regions = [WRITER.place, *DATABASES]
    places = list(dict.fromkeys([*DATABASES, *(site.place for site in layout.sites)]))
    match kind:
        case Kind.REPLICATION_CUT | Kind.PACKET_LOSS | Kind.SWITCHOVER | Kind.PROMOTION_BY_HAND | Kind.RELOAD:
            return [None]
        case Kind.REGION_POWER_CUT | Kind.REGION_CUT_OFF | Kind.REGION_ISOLATED | Kind.APPLICATION_FAILS:
            return [*regions]
        case Kind.LINK_CUT:
            return [*itertools.combinations(places, 2)]
        case Kind.ETCD_FROZEN:
            return [None, *layout.sites]
        case Kind.REINSTALLATION:
            return [WRITER, STANDBY, *layout.sites]
        case (
            Kind.SITE_POWER_CUT
            | Kind.SITE_DISK_HANGS
            | Kind.SITE_STARVED
            | Kind.SITE_WITHOUT_RESOLVER
            | Kind.SITE_RESTART
        ):
            return [*layout.sites]
        case _:
            return [WRITER, WRITER, STANDBY]


def generate(seed: int, layout: Layout | None = None, without: tuple[int, ...] = (), is_peer: bool = False) -> History:
    """A peer gets the same history, without the events that do not apply to it."""
    choices = random.Random(f"chaos {seed}")
    seeded_layout = choices.choice([Layout.TWO_DATA_CENTRES, Layout.TWO_DATA_CENTRES, Layout.THREE_SITES])
    layout = layout or seeded_layout
    is_attended = choices.random() < ATTENDED_SHARE

    events, begins = [], 0.0
    for number in range(1, choices.randint(*EVENTS) + 1):
        (kind,) = choices.choices(list(Kind), [WEIGHTS.get(it, 1) for it in Kind])
        lasts = 0 if kind in INSTANT else choices.uniform(*choices.choice(DURATIONS))
        events.append(Event(number, kind, choices.choice(targets(kind, layout)), begins, lasts))
        begins += choices.uniform(*choices.choice(GAPS))

    kept = (it for it in events if it.number not in without and not (is_peer and it.kind in ONLY_POINTSMAN))
    return History(seed, layout, tuple(kept), is_attended)
