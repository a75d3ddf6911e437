#!/usr/bin/env -S python3 -B
"""Runs the tests of the areas that a change touches. See docs/development/testing.md."""

import argparse
import os
import shlex
import subprocess
import sys
from pathlib import Path

from changes import GitError, find_change
from selection import Checkout, Selection, reasons, select, summarise

REPOSITORY = Path(__file__).resolve().parents[2]


def say(text: str) -> None:
    print(f"test-changed: {text}", flush=True)


def commands_for(selection: Selection) -> list[list[str]]:
    commands = [["make", linter] for linter in sorted(selection.linters)]
    # With an empty ONLY, `make test` would run everything.
    if selection.areas:
        commands.append(["make", "test", f"ONLY={' '.join(sorted(selection.areas))}"])
    return commands


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--since", default="", metavar="COMMIT", help="tests the changes since this commit")
    parser.add_argument("--dry-run", action="store_true", help="only prints the choice")
    arguments = parser.parse_args()

    change = find_change(REPOSITORY, arguments.since)
    selection = select(Checkout(REPOSITORY), change.files)
    commands = commands_for(selection)
    if commands:
        say(f"for {change.description}, tests/changed/rules.py chooses:")
        for line in [*reasons(selection.areas), *reasons(selection.linters)]:
            print(f"  {line}")
    else:
        say(f"there is nothing to run for {change.description}")

    # Some areas have only long tests. They are still compiled, and that they run no test is not a failure.
    environment = {**os.environ, "NEXTEST_NO_TESTS": "warn"}
    failed = []
    for command in commands:
        say(shlex.join(command))
        if not arguments.dry_run and subprocess.call(command, cwd=REPOSITORY, env=environment) != 0:
            failed.append(shlex.join(command))

    # These come last, because the output of the tests would hide them.
    for covering, files in sorted(selection.covered_by.items()):
        say(f"only `{covering}` fully covers {summarise(files)}")
    if failed:
        sys.exit(f"test-changed: failed: {'; '.join(failed)}")


if __name__ == "__main__":
    try:
        main()
    except GitError as error:
        sys.exit(f"error: {error}")
    except KeyboardInterrupt:
        sys.exit("test-changed: interrupted")
