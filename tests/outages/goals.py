"""The goals for the time without a commit, the trials that measure it, and their table."""

import random
from dataclasses import dataclass, replace
from statistics import median

from judge import Outcome
from layouts import Layout
from report import Result, aligned
from trials import Trial, select

PEERS = ("patroni", "patroni-tuned")
PEER_COLUMNS = [column for peer in PEERS for column in [peer, "range", "lost", "ratio"]]
COLUMNS = ["scenario", "goal", "median", "range", "lost", *PEER_COLUMNS, "result"]


@dataclass(frozen=True)
class Goal:
    scenario: str
    # The limit for the median.
    seconds: float
    # Patroni does not fail over after a fault of the disk, and does not manage MariaDB.
    has_peer: bool = False
    # The limit for the median, as a share of that of `ratio_peer`.
    ratio: float | None = None
    ratio_peer: str = "patroni"
    # The scenario in which the peers are measured, if that has another name.
    of_peers: str | None = None
    # The median may not exceed the slowest trial of this scenario in the same run.
    no_slower_than: str | None = None

    @property
    def peer_scenario(self) -> str:
        return self.of_peers or self.scenario


GOALS = [
    Goal("writer-power-cut", 25, has_peer=True, ratio=0.9),
    Goal("writer-cut-off", 25, has_peer=True, ratio=0.9),
    Goal("writer-region-power-cut", 28, has_peer=True),
    Goal("writer-frozen", 20, has_peer=True),
    Goal("switchover", 10, has_peer=True),
    Goal("writer-disk-hangs", 25),
    Goal("writer-disk-full", 25),
    Goal("mariadb-host-power-cut", 25),
    Goal("mariadb-region-power-cut", 28),
    Goal("mariadb-writer-frozen", 20),
    Goal(
        "postgresql-fast-fence-host-power-cut",
        12,
        has_peer=True,
        ratio=0.55,
        ratio_peer="patroni-tuned",
        of_peers="writer-power-cut",
    ),
    Goal("postgresql-fast-fence-region-power-cut", 14, has_peer=True, of_peers="writer-region-power-cut"),
    Goal("postgresql-fast-fence-region-cut-off", 14),
    # The leader site is in the standby's region.
    Goal("postgresql-fast-fence-standby-region-power-cut", 15),
    Goal(
        "postgresql-synchronous-host-power-cut",
        25,
        has_peer=True,
        of_peers="writer-power-cut",
        no_slower_than="writer-power-cut",
    ),
    Goal("postgresql-synchronous-standby-power-cut", 8),
    Goal("pooled-switchover", 3, has_peer=True, of_peers="switchover"),
    Goal("postgresql-synchronous-pooled-switchover", 3, has_peer=True, of_peers="switchover"),
]


@dataclass(frozen=True)
class Series:
    """The trials of one program in one scenario."""

    seconds: list[float]
    most_lost: int = 0

    def cells(self) -> list[str]:
        if not self.seconds:
            return ["-"] * 3
        extent = f"{min(self.seconds):.1f} to {max(self.seconds):.1f} s"
        return [f"{median(self.seconds):.1f} s", extent, str(self.most_lost)]


def timed_trials(goals: list[Goal], first_seed: int, rounds: int, only_peer: str | None = None) -> list[Trial]:
    """Each round has its own order, so that the programs meet the same conditions."""
    trials = []
    for seed in range(first_seed, first_seed + rounds):
        one_round = []
        for scenario in dict.fromkeys(it for goal in goals for it in [goal.scenario, goal.no_slower_than] if it):
            one_round += select(seed, [f"{scenario}.guarded"], Layout.TWO_DATA_CENTRES)
        for scenario in dict.fromkeys(goal.peer_scenario for goal in goals if goal.has_peer):
            for peer in [only_peer] if only_peer else PEERS:
                one_round += select(seed, [scenario], Layout.TWO_DATA_CENTRES, peer)
        random.Random(seed).shuffle(one_round)
        trials += one_round
    return [replace(trial, is_timed=True) for trial in trials]


def series(results: list[Result], goal: Goal, peer: str | None) -> Series:
    scenario = goal.peer_scenario if peer else goal.scenario
    own = [it for it in results if it.trial.scenario.name == scenario and it.trial.peer == peer]
    measured = [it.verdict.measurements for it in own if it.verdict.measurements]
    recovered = [it for it in measured if it.outcome is not Outcome.DOWN]
    most_lost = max((it.lost_commits or 0 for it in recovered), default=0)
    return Series([it.seconds_without_commit for it in recovered], most_lost)


def ratio(own: Series, peer: Series) -> float | None:
    return median(own.seconds) / median(peer.seconds) if own.seconds and peer.seconds else None


def is_met(goal: Goal, own: Series, peer: Series) -> bool:
    if not own.seconds or median(own.seconds) > goal.seconds:
        return False
    measured = ratio(own, peer)
    return goal.ratio is None or (measured is not None and measured <= goal.ratio)


def is_no_slower(own: Series, other: Series) -> bool:
    return bool(own.seconds and other.seconds) and median(own.seconds) <= max(other.seconds)


def judge_goals(goals: list[Goal], results: list[Result]) -> tuple[str, bool]:
    """Returns the table, and whether all goals are met."""
    rows, are_met = [COLUMNS], True
    for goal in goals:
        own, peers = series(results, goal, None), [series(results, goal, peer) for peer in PEERS]
        met = is_met(goal, own, series(results, goal, goal.ratio_peer))
        if goal.no_slower_than:
            met &= is_no_slower(own, series(results, replace(goal, scenario=goal.no_slower_than), None))
        are_met &= met

        cells = [goal.scenario, f"{goal.seconds:g} s" + (f", ratio {goal.ratio:g}" if goal.ratio else ""), *own.cells()]
        for peer in peers:
            cells += [*peer.cells(), f"{measured:.2f}" if (measured := ratio(own, peer)) else "-"]
        rows.append([*cells, "met" if met else "MISSED"])
    return aligned(rows), are_met
