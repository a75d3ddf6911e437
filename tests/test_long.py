"""The parts of `make test-long`, with stand-ins for the scripts that install and run the tests."""

import os
import re
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[1]

# Records its call. The tests of the part `random` fail.
STAND_IN = """\
#!/bin/sh
echo "${0##*/} seed=$PROPTEST_RNG_SEED $*" >>calls
test -z "$POINTSMAN_TEST_TIMES"
"""


class LongTest(unittest.TestCase):
    def setUp(self) -> None:
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (self.root / "tests/containers").mkdir(parents=True)
        shutil.copy(REPOSITORY / "tests/long.sh", self.root / "tests")
        for name in ["run.sh", "containers/run.sh", "install-tools.sh", "install-tools-long.sh"]:
            (self.root / "tests" / name).write_text(STAND_IN)
            (self.root / "tests" / name).chmod(0o755)

    def runs(self, *parts: str, status: int, seed: str = "7") -> list[str]:
        """Runs the parts, and returns their calls of tests/run.sh."""
        calls = self.root / "calls"
        calls.write_text("")
        command = [str(self.root / "tests/long.sh"), *parts]
        environment = {"PATH": os.environ["PATH"], "PROPTEST_RNG_SEED": seed}
        done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
        self.output = done.stdout + done.stderr
        self.assertEqual(done.returncode, status, self.output)
        return [line for line in calls.read_text().splitlines() if line.startswith("run.sh")]

    def test_the_scheduled_jobs_together_run_all_long_tests(self) -> None:
        workflow = (REPOSITORY / ".github/workflows/scheduled.yml").read_text()
        parts = re.findall(r"test-long PART=(\w+)", workflow)
        in_parts = [run for part in parts for run in self.runs(part, status=int(part == "random"))]
        self.assertCountEqual(in_parts, self.runs(status=1))

    def test_a_failure_stops_no_later_part_and_prints_how_to_repeat_it(self) -> None:
        runs = self.runs("random", "clusters", status=1, seed="")
        (seed,) = re.findall(r'make test-long PART="random" TIMES=20 PROPTEST_RNG_SEED=(\d+)', self.output)
        self.assertEqual([run.split()[1] for run in runs], [f"seed={seed}"] * 2)

    def test_an_unknown_part_is_refused_before_anything_runs(self) -> None:
        self.assertEqual(self.runs("clusters", "nothing", status=2), [])
        self.assertIn("'nothing'", self.output)
