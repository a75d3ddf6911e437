"""Keeps the manual's page on outages equal to the scenarios. Each row names its scenarios in a comment."""

import re
import unittest
from pathlib import Path

from judge import Outcome
from postgresql import Postgresql
from scenarios import SCENARIOS

PAGE = Path(__file__).resolve().parents[2] / "docs/reference/outages.md"
ROW = re.compile(r"<!-- (.+?) --> \| (.+?) \| (.+?) \|")
RESULTS: dict[str, set[Outcome]] = {
    "fails over": {Outcome.MOVE},
    "moves": {Outcome.MOVE},
    "stays or fails over": {Outcome.STAY_OR_MOVE},
    "asks": {Outcome.ASK},
    "asks or fails over": {Outcome.ASK_OR_MOVE},
    "warns": {Outcome.DOUBT},
    "asks needlessly": {Outcome.DOUBT},
    "stays": {Outcome.STAY},
    "\N{EN DASH}": set(),
}


class OutagePage(unittest.TestCase):
    def setUp(self) -> None:
        self.rows = ROW.findall(PAGE.read_text(encoding="utf-8"))
        # The page describes only PostgreSQL with one server in each region.
        self.scenarios = {it.name: it for it in SCENARIOS if it.system is Postgresql and it.name != "no-fault"}

    def test_each_scenario_is_in_one_row(self) -> None:
        self.assertCountEqual([name for names, *_ in self.rows for name in names.split()], self.scenarios)

    def test_each_row_has_the_outcomes_of_its_scenarios(self) -> None:
        for names, *results in self.rows:
            for column, result in enumerate(results):
                right = {self.scenarios[name].right[column] for name in names.split()}
                self.assertEqual(RESULTS[result], right - {None}, names)
