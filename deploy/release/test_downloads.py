"""Whatever the release workflow downloads ends up in the release, or runs where it is built."""

import re
import unittest

from system import REPOSITORY

WORKFLOW = (REPOSITORY / ".github/workflows/release.yml").read_text()
PREPARATION = (REPOSITORY / ".github/actions/prepare/action.yml").read_text()


def release_tools() -> str:
    return (REPOSITORY / "Makefile").read_text().partition("\nrelease-tools:")[2].partition("\n\n")[0]


class DownloadsTest(unittest.TestCase):
    def test_actions_and_the_image_are_named_by_their_content(self) -> None:
        names = re.findall(r"(?:uses|image): (\S+)", WORKFLOW + PREPARATION)
        foreign = [it for it in names if it != "./.github/actions/prepare"]
        self.assertNotEqual(foreign, [])
        for name in foreign:
            self.assertRegex(name, r"@([0-9a-f]{40}|sha256:[0-9a-f]{64})$")

    def test_each_fetched_file_is_compared_with_a_checksum(self) -> None:
        steps = re.split(r"\n +- ", WORKFLOW + PREPARATION)
        fetching = [it for it in steps if re.search(r"\b(curl|wget) ", it)]
        self.assertNotEqual(fetching, [])
        for step in fetching:
            self.assertIn("sha256sum --check", step)

    def test_each_package_of_conda_forge_has_a_checksum(self) -> None:
        commands = re.findall(r"micromamba create .*", WORKFLOW + PREPARATION + release_tools())
        self.assertNotEqual(commands, [])
        for command in commands:
            self.assertIn(" --file ", command)
            lock = (REPOSITORY / command.rpartition(" --file ")[2]).read_text()
            for package in lock.split("@EXPLICIT")[1].split():
                self.assertRegex(package, r"^https://conda\.anaconda\.org/conda-forge/\S+#[0-9a-f]{64}$")

    def test_the_locked_python_is_that_of_the_project(self) -> None:
        version = (REPOSITORY / ".python-version").read_text().strip()
        self.assertIn(f"/python-{version}.", (REPOSITORY / ".github/actions/prepare/python.lock").read_text())
