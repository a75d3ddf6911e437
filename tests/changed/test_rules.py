"""The rules agree with the repository."""

import os
import re
import unittest
from fnmatch import fnmatchcase
from pathlib import Path

from main import REPOSITORY
from rules import RULES, UNKNOWN, rule_for
from selection import Checkout, areas_for, own_area

CHECKOUT = Checkout(REPOSITORY)


def all_files() -> list[str]:
    """Does not ask Git, so that it also works in an exported tree."""
    files: list[str] = []
    for directory, subdirectories, names in os.walk(REPOSITORY):
        subdirectories[:] = set(subdirectories) - {".git", "target"}
        files += [str(Path(directory, name).relative_to(REPOSITORY)) for name in names]
    return files


FILES = all_files()


class RulesTest(unittest.TestCase):
    def test_rules_name_only_areas_that_exist(self) -> None:
        named = {area for rule in [*RULES, UNKNOWN] for area in rule.areas.split()}
        self.assertEqual(named - CHECKOUT.areas, set(), "tests/changed/rules.py names areas that do not exist")

    def test_rules_name_only_targets_that_exist(self) -> None:
        targets = set(re.findall(r"^([\w-]+):", (REPOSITORY / "Makefile").read_text(), re.MULTILINE))
        named = {linter for rule in RULES for linter in rule.linters.split()}
        named |= {rule.covered_by.split()[1] for rule in RULES if rule.covered_by.startswith("make ")}
        self.assertEqual(named - targets, set())

    def test_every_crate_has_a_rule(self) -> None:
        self.assertGreater(len(CHECKOUT.crates), 40)
        without_rule = {own_area(path) for path in FILES if path.startswith("crates/") and rule_for(path) is UNKNOWN}
        self.assertEqual(without_rule, set(), "add a rule for these crates to tests/changed/rules.py")

    def test_every_test_area_is_named_by_a_rule(self) -> None:
        self.assertGreater(len(CHECKOUT.test_areas), 100)
        named = {area for rule in RULES for area in rule.areas.split()}
        advice = "in tests/changed/rules.py, add these areas to the rule for the code that they test"
        self.assertEqual(CHECKOUT.test_areas - named, set(), advice)

    def test_every_pattern_decides_about_a_file(self) -> None:
        decided = [(rule_for(path), path) for path in FILES]
        unused = [
            pattern
            for rule in RULES
            for pattern in rule.patterns.split()
            if not any(deciding is rule and fnmatchcase(path, pattern) for deciding, path in decided)
        ]
        self.assertEqual(unused, [], "these patterns match no file, or only files that earlier rules match")

    def test_pages_and_examples_select_the_tests_that_read_them(self) -> None:
        for path, reader in [
            ("docs/start/tutorial.md", "guides"),
            ("docs/reference/cli.md", "cli"),
            ("docs/how-to/operate-remotely.md", "api"),
            ("config/agent.py", "remote_agents"),
            ("config/beacon/beacon.js", "page"),
            ("deploy/argocd-health.yaml", "global_services"),
        ]:
            self.assertIn(reader, areas_for(CHECKOUT, path), path)
