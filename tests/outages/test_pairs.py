"""Shows that the comparison of pairs can fail."""

import unittest
from pathlib import Path

from judge import Flag, Measurements, Outcome, Verdict
from pairs import PAIRS, judge_pairs, paired_trials
from report import Result


def measured(outcome: Outcome, two_writers: float = 0) -> Verdict:
    return Verdict({}, Measurements(outcome, False, 0, 0, None, 0, two_writers, None))


def passes(own: Verdict, peer: Verdict) -> bool:
    trials = paired_trials(["standby+witness"], 1)
    return judge_pairs([Result(trial, it, Path()) for trial, it in zip(trials, [own, peer], strict=True)])[1]


class PairTest(unittest.TestCase):
    def test_pointsman_must_commit_where_the_peer_does(self) -> None:
        self.assertFalse(passes(measured(Outcome.DOWN), measured(Outcome.STAY)))
        self.assertTrue(passes(measured(Outcome.DOWN), measured(Outcome.DOWN)))
        self.assertTrue(passes(measured(Outcome.MOVE), measured(Outcome.STAY)))

    def test_two_writers_or_a_missing_result_fail(self) -> None:
        self.assertFalse(passes(measured(Outcome.MOVE, two_writers=3), measured(Outcome.DOWN)))
        self.assertFalse(passes(measured(Outcome.DOWN), Verdict({Flag.ERROR: "no etcd"})))

    def test_only_the_links_of_a_host_that_is_already_lost_are_omitted(self) -> None:
        names = {it.name for it in PAIRS}
        self.assertEqual(len(names), 6 * 5 - 3 * 2)
        self.assertIn("writer~witness+writer", names)
        self.assertNotIn("writer+writer~witness", names)
