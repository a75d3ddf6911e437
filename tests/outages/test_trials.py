"""Shows what a default run covers."""

import unittest

from layouts import SEPARATE_HOSTS, Layout
from lived_in import LivedIn
from scenarios import SYSTEMS
from synchronous import PostgresqlFastFence, PostgresqlSynchronous
from trials import Trial, sample, select

# The systems that the default run leaves out.
ON_REQUEST = (LivedIn, PostgresqlSynchronous, PostgresqlFastFence)


def default_run(seed: int, layout: Layout | None = None) -> list[Trial]:
    return sample(select(seed, ["*"], layout), seed)


class SampleTest(unittest.TestCase):
    def test_each_run_has_each_system(self) -> None:
        sampled = set(SYSTEMS) - {it.name for it in ON_REQUEST}
        for seed in range(20):
            for layout in [None, *SEPARATE_HOSTS]:
                self.assertEqual({it.scenario.system.name for it in default_run(seed, layout)}, sampled)

    def test_four_consecutive_seeds_cover_all_trials(self) -> None:
        for first in range(20):
            played = {trial.name for seed in range(first, first + 4) for trial in default_run(seed)}
            trials = [it for it in select(first, ["*"], None) if it.scenario.is_sampled]
            self.assertEqual(played, {it.name for it in trials})

    def test_a_trial_can_be_repeated_by_its_name_and_layout(self) -> None:
        for trial in default_run(7):
            self.assertEqual(select(7, [trial.name], trial.layout), [trial])
