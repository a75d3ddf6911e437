"""The whole command in a scratch repository, whose Makefile only records what it is asked to do."""

import os
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

MAKEFILE = """\
test lint-workflows lint-python:
\t@echo $@ $(ONLY) >>ran; test "$@" != "$(FAILING)"
"""
SIGN = "crates/dns/sign/src/lib.rs"
GEO = "crates/traffic/geo/src/lib.rs"
FILES = {
    ".gitignore": "/ran\n/target\n",
    "Cargo.lock": "",
    "Makefile": MAKEFILE,
    "crates/dns/sign/Cargo.toml": "",
    SIGN: "// Enough text for Git to recognise the file after a move.\n",
    "crates/traffic/geo/Cargo.toml": "",
    GEO: "",
    "docs/how-to/sign-a-zone.md": "",
    "tests/integration/layers/mod.rs": "",
    "tests/integration/manual/mod.rs": "",
    "tests/system/dnssec/mod.rs": "",
    "tests/system/guides/mod.rs": 'open("how-to/sign-a-zone.md");',
    "tests/system/mail.rs": "",
}


class SelectionTest(unittest.TestCase):
    def setUp(self) -> None:
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        # Neither the developer's Git settings nor those of a calling make may apply.
        self.environment = {"PATH": os.environ["PATH"], "GIT_CONFIG_NOSYSTEM": "1"}
        shutil.copytree(Path(__file__).parent, self.root / "tests/changed")
        for path, text in FILES.items():
            self.edit(path, text)
        self.git("init", "--initial-branch=main")
        self.commit()

    def edit(self, path: str, text: str = "// changed\n") -> None:
        (self.root / path).parent.mkdir(parents=True, exist_ok=True)
        with (self.root / path).open("a") as file:
            file.write(text)

    def git(self, *arguments: str) -> None:
        command = ["git", "-c", "user.name=Test", "-c", "user.email=test@example.com", *arguments]
        subprocess.run(command, cwd=self.root, env=self.environment, check=True, capture_output=True)

    def commit(self, *paths: str) -> None:
        for path in paths:
            self.edit(path)
        self.git("add", "--all")
        self.git("commit", "--message=Change")

    def ran(self, *arguments: str, status: int = 0) -> list[str]:
        """Runs the command, and returns the targets that it has made, with their areas."""
        record = self.root / "ran"
        record.write_text("")
        command = [str(self.root / "tests/changed/main.py"), *arguments]
        done = subprocess.run(command, env=self.environment, capture_output=True, text=True, check=False)
        self.output = done.stdout + done.stderr
        self.assertEqual(done.returncode, status, self.output)
        return record.read_text().splitlines()

    def test_an_uncommitted_change_hides_the_commits(self) -> None:
        self.commit(GEO)
        self.edit(SIGN)
        self.assertEqual(self.ran(), ["test dnssec layers sign"])
        self.assertIn(f"{SIGN}: dnssec layers sign", self.output)
        self.git("add", SIGN)
        self.assertEqual(self.ran(), ["test dnssec layers sign"])

    def test_untracked_files_count_unless_they_are_ignored(self) -> None:
        self.edit("tests/system/new_area/größe 1.rs")
        self.edit("target/debug/pointsman")
        self.assertEqual(self.ran(), ["test new_area"])

    def test_a_moved_file_counts_at_both_places(self) -> None:
        self.git("mv", SIGN, "crates/traffic/geo/src/moved.rs")
        self.assertEqual(self.ran(), ["test dnssec geo layers sign"])

    def test_a_removed_area_is_not_run_and_does_not_run_everything(self) -> None:
        self.git("rm", "tests/system/mail.rs")
        self.assertEqual(self.ran(), [])
        self.assertIn("nothing to run", self.output)

    def test_a_clean_main_branch_tests_its_last_commit(self) -> None:
        self.commit(SIGN)
        self.commit(GEO)
        self.assertEqual(self.ran(), ["test geo layers"])

    def test_a_branch_tests_its_own_commits_but_not_those_of_main(self) -> None:
        self.git("branch", "topic")
        self.commit(SIGN)
        self.git("switch", "topic")
        self.commit(GEO)
        self.commit("tests/system/mail.rs")
        self.assertEqual(self.ran(), ["test geo layers mail"])
        self.assertIn("the commits that main lacks", self.output)

    def test_the_upstream_comes_before_main_unless_it_has_all_commits(self) -> None:
        self.git("switch", "--create", "topic")
        self.commit(GEO)
        self.git("branch", "pushed")
        self.git("branch", "--set-upstream-to=pushed")
        self.commit("tests/system/mail.rs")
        self.assertEqual(self.ran(), ["test mail"])
        self.git("branch", "--force", "pushed")
        self.assertEqual(self.ran(), ["test geo layers mail"])

    def test_since_includes_commits_and_uncommitted_changes(self) -> None:
        self.commit(SIGN)
        self.commit(GEO)
        self.edit("tests/system/mail.rs")
        self.assertEqual(self.ran("--since=HEAD^"), ["test geo layers mail"])

    def test_a_change_that_cannot_be_determined_is_an_error(self) -> None:
        self.assertEqual(self.ran("--since=nowhere", status=1), [])
        self.assertIn("SINCE=nowhere", self.output)
        self.assertEqual(self.ran(status=1), [])
        self.assertIn("no parent", self.output)

    def test_a_page_runs_the_tests_that_read_it(self) -> None:
        self.edit("docs/how-to/sign-a-zone.md")
        self.assertEqual(self.ran(), ["test guides manual"])

    def test_shared_and_unknown_files_run_the_quick_set_and_say_so(self) -> None:
        for path in ["Cargo.lock", "tests/common/mod.rs", "unknown.txt"]:
            self.commit(path)
            self.assertEqual(self.ran(), ["test cases cli layers manual"])
            self.assertIn(f"only `make test` fully covers {path}", self.output)

    def test_long_tests_are_pointed_out(self) -> None:
        self.edit("tests/system/mail.rs", '#[ignore = "long"]')
        self.assertEqual(self.ran(), ["test mail"])
        self.assertIn("`make test-long`", self.output)

    def test_a_failure_stops_nothing_and_fails_the_command(self) -> None:
        self.edit(".github/workflows/ci.yml")
        self.edit(GEO)
        for failing in ["lint-python", "test"]:
            self.environment["FAILING"] = failing
            self.assertEqual(self.ran(status=1), ["lint-python", "lint-workflows", "test geo layers"])

    def test_a_dry_run_runs_nothing(self) -> None:
        self.edit(GEO)
        self.assertEqual(self.ran("--dry-run"), [])
        self.assertIn("make test 'ONLY=geo layers'", self.output)
