"""Shows that each goal can be missed."""

import unittest

from goals import GOALS, Goal, Series, is_met, is_no_slower, timed_trials


class GoalTest(unittest.TestCase):
    def test_the_median_must_meet_the_limit(self) -> None:
        goal = Goal("fault", 25)
        self.assertTrue(is_met(goal, Series([20, 25, 40]), Series([])))
        self.assertFalse(is_met(goal, Series([20, 26, 27]), Series([])))
        self.assertFalse(is_met(goal, Series([]), Series([])))

    def test_a_ratio_needs_a_slower_peer(self) -> None:
        goal = Goal("fault", 25, has_peer=True, ratio=0.9)
        self.assertTrue(is_met(goal, Series([24]), Series([30])))
        self.assertFalse(is_met(goal, Series([24]), Series([26])))
        self.assertFalse(is_met(goal, Series([24]), Series([])))

    def test_a_comparison_allows_for_the_spread_of_the_other_trials(self) -> None:
        self.assertTrue(is_no_slower(Series([23]), Series([21, 22, 23])))
        self.assertFalse(is_no_slower(Series([24]), Series([21, 22, 23])))
        self.assertFalse(is_no_slower(Series([24]), Series([])))

    def test_each_round_has_one_trial_of_each_goal_and_program(self) -> None:
        names = [f"{it.scenario}.guarded" for it in GOALS]
        compared = {it.peer_scenario for it in GOALS if it.has_peer}
        names += [f"{scenario}.{peer}" for scenario in compared for peer in ["patroni", "patroni-tuned"]]
        self.assertCountEqual([trial.name for trial in timed_trials(GOALS, 1, rounds=2)], 2 * names)
