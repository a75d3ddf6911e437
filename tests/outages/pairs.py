"""Every pair of lost hosts and cut links among three hosts, for Pointsman and for the tuned Patroni."""

import itertools
import logging
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from fnmatch import fnmatch

from faults import Fault, link_cut, powered_off
from judge import Flag, Outcome
from lab import Lab
from layouts import LON1, STANDBY, WRITER, Layout
from report import Result, aligned
from scenarios import Scenario
from trials import Trial

PEER = "patroni-tuned"
BETWEEN_FAULTS = 60
# Longer than either program needs for a failover, or lets a writer run that it has given up.
AFTER_FAULTS = 60
PLACES = {"writer": WRITER.place, "standby": STANDBY.place, "witness": LON1.place}
# Patroni acknowledges nothing during the first fault. Pointsman's writer does, so a failover must ask.
ASKS_ABOUT_LOSS = {"writer~standby+writer", "writer~standby+writer~witness"}


@dataclass(frozen=True)
class Loss:
    """Of one host, or of the link between two."""

    hosts: tuple[str, ...]

    @property
    def name(self) -> str:
        return "~".join(self.hosts)

    @property
    def fault(self) -> Fault:
        first, *others = (PLACES[it] for it in self.hosts)
        return link_cut(first, *others) if others else powered_off(first)

    def includes(self, other: Loss) -> bool:
        """A lost host has no links that could still be cut."""
        return len(self.hosts) == 1 and self.hosts[0] in other.hosts


def scenario_of(first: Loss, second: Loss) -> Scenario:
    @contextmanager
    def fault(lab: Lab) -> Iterator[None]:
        with first.fault(lab):
            time.sleep(BETWEEN_FAULTS)
            logging.info("SECOND FAULT: %s", second.name)
            with second.fault(lab):
                time.sleep(AFTER_FAULTS)
                yield

    return Scenario(f"{first.name}+{second.name}", fault, (None, None))


LOSSES = [Loss(hosts) for count in (1, 2) for hosts in itertools.combinations(PLACES, count)]
PAIRS = [
    scenario_of(first, second) for first, second in itertools.permutations(LOSSES, 2) if not first.includes(second)
]


def paired_trials(patterns: list[str], seed: int) -> list[Trial]:
    """Pointsman's trial of each pair is followed by the peer's."""
    return [
        Trial(scenario, not peer, None, Layout.THREE_HOSTS, seed, peer, is_paired=True)
        for scenario in PAIRS
        if any(fnmatch(scenario.name, pattern) for pattern in patterns)
        for peer in (None, PEER)
    ]


def commits(result: Result) -> bool:
    measured = result.verdict.measurements
    return measured is not None and measured.outcome is not Outcome.DOWN


def cell(result: Result) -> str:
    measured = result.verdict.measurements
    if measured is None or Flag.ERROR in result.verdict.findings:
        return "error"
    text = f"{measured.total_seconds_without_commit:.0f} s" if commits(result) else "down"
    return f"{text}, two writers" if measured.seconds_with_two_writers else text


def judge_pairs(results: list[Result]) -> tuple[str, bool]:
    """The table, and whether Pointsman's customer can commit wherever the peer's can, at a single writer."""
    rows = [["first", "second", "Pointsman", PEER, "result"]]
    for own, peer in zip(results[::2], results[1::2], strict=True):
        is_worse = commits(peer) and not commits(own)
        name = own.trial.scenario.name
        result = "pass"
        if is_worse:
            result = "FAIL (known)" if name in ASKS_ABOUT_LOSS else "FAIL"
        if "two writers" in cell(own) or "error" in (cell(own), cell(peer)):
            result = "FAIL"
        rows.append([*name.split("+"), cell(own), cell(peer), result])
    return aligned(rows), all(row[-1] != "FAIL" for row in rows)
