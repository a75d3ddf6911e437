"""Turns the scenarios and a seed into trials."""

import random
from dataclasses import dataclass
from fnmatch import fnmatch

import history
from application import Health
from judge import Outcome
from layouts import Layout
from postgresql import Postgresql
from scenarios import COMPARED, SCENARIOS, KnownFailure, Scenario

# How many trials fit into an hour, besides those of the scenarios that are in every run.
SAMPLED_TRIALS = 39


@dataclass(frozen=True)
class Trial:
    """A scenario with or without guards, or against a peer, in one layout. Other trials do not affect its choices."""

    scenario: Scenario
    guards: bool
    # None for a peer, which is only measured.
    right: Outcome | None
    layout: Layout
    seed: int
    peer: str | None = None
    # True if the trial only measures the outage, for goals.py. All such trials have the same installation.
    is_timed: bool = False
    # True for a trial of pairs.py, which has no history, no operator and no repair.
    is_paired: bool = False

    @property
    def name(self) -> str:
        return f"{self.scenario.name}.{self.peer or ('guarded' if self.guards else 'unguarded')}"

    @property
    def health(self) -> Health:
        return Health.WEB if self.is_timed or self.is_paired else self.choices("health").choice(self.scenario.health)

    @property
    def events(self) -> list[history.Event]:
        if self.peer or self.scenario.proxies or self.is_timed or self.is_paired:
            return []
        # The seeded events concern the sites, so other database systems would show nothing new.
        if self.scenario.system is not Postgresql or not self.scenario.has_history:
            return list(self.scenario.after)
        return [*history.choose(self.layout, self.choices("history")), *self.scenario.after]

    @property
    def known_failures(self) -> list[KnownFailure]:
        return [known for known in self.scenario.known if known.guards in (self.guards, None)]

    def choices(self, purpose: str) -> random.Random:
        return random.Random(f"{self.seed} {self.name} {self.layout.value} {purpose}")


def select(seed: int, patterns: list[str], layout: Layout | None, peer: str | None = None) -> list[Trial]:
    """The trials whose name or scenario matches a shell pattern."""
    trials = peer_trials(seed, layout or Layout.TWO_DATA_CENTRES, peer) if peer else own_trials(seed, layout)
    return [it for it in trials if any(fnmatch(it.name, p) or fnmatch(it.scenario.name, p) for p in patterns)]


def sample(trials: list[Trial], seed: int) -> list[Trial]:
    """The default run: a part of the basic trials, and one trial of each power cut of the other systems."""
    basic = [it for it in trials if it.scenario.is_sampled and not it.scenario.in_every_run]
    # Similar scenarios are listed together. This order mixes them, and is the same for every seed.
    random.Random(0).shuffle(basic)
    chosen = in_turn(basic, SAMPLED_TRIALS, seed)

    others = [it for it in SCENARIOS if it.in_every_run]
    for number, scenario in enumerate(others):
        # The offset gives a system one trial with guards and one without.
        chosen += in_turn([it for it in trials if it.scenario is scenario], 1, seed + number)
    return [it for it in trials if it in chosen]


def in_turn(trials: list[Trial], count: int, turn: int) -> list[Trial]:
    """Each turn continues where the previous one has ended, so that a few consecutive turns cover all trials."""
    return [trials[(turn * count + offset) % len(trials)] for offset in range(min(count, len(trials)))]


def peer_trials(seed: int, layout: Layout, peer: str) -> list[Trial]:
    return [
        Trial(it, guards=False, right=None, layout=layout, seed=seed, peer=peer)
        for it in SCENARIOS
        if it.name in COMPARED
    ]


def own_trials(seed: int, layout: Layout | None) -> list[Trial]:
    trials = []
    for scenario in SCENARIOS:
        layouts = [each for each in scenario.layouts if layout in (each, None)]
        random.Random(f"{seed} {scenario.name}").shuffle(layouts)
        # The two trials of a scenario get different layouts if possible.
        guarded, unguarded = scenario.right
        for guards, right, seeded in [(True, guarded, layouts[:1]), (False, unguarded, layouts[-1:])]:
            chosen = layouts if scenario.in_each_layout else seeded
            trials += [Trial(scenario, guards, right, each, seed) for each in chosen if right]
    return trials
