"""The checks that keep a wrong release from being published. tests/system/release.rs tests the real artefacts."""

import hashlib
import shutil
import tempfile
import tomllib
import unittest
from datetime import UTC, datetime
from pathlib import Path

from check_release import DEMO_RESULT, play_demo, unpack_archive, verify_checksums
from check_tag import PLACES, mismatches
from release import plain_archive
from system import REPOSITORY, ReleaseError

VERSION = tomllib.loads((REPOSITORY / "Cargo.toml").read_text())["workspace"]["package"]["version"]


class ReleaseTest(unittest.TestCase):
    def setUp(self) -> None:
        self.scratch = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def test_only_the_tag_of_the_version_is_accepted(self) -> None:
        self.assertEqual(mismatches(f"v{VERSION}", REPOSITORY), [])
        for tag in ["", "main", VERSION, "v0.0.0", f"v{VERSION}-rc1"]:
            self.assertNotEqual(mismatches(tag, REPOSITORY), [], tag)

    def test_a_file_with_another_version_is_named(self) -> None:
        for file, _ in PLACES:
            (self.scratch / file).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(REPOSITORY / file, self.scratch / file)
        (self.scratch / "debian/changelog").write_text("pointsman (0.0.1) unstable; urgency=medium\n")
        (error,) = mismatches(f"v{VERSION}", self.scratch)
        self.assertIn("debian/changelog", error)

    def test_a_changed_missing_or_unlisted_file_is_named(self) -> None:
        names = ["changed", "intact", "missing"]
        for name in names:
            (self.scratch / name).write_bytes(b"")
        (self.scratch / "SHA256SUMS").write_text("".join(f"{hashlib.sha256().hexdigest()}  {it}\n" for it in names))
        verify_checksums(self.scratch)

        (self.scratch / "changed").write_text("other")
        (self.scratch / "missing").rename(self.scratch / "unlisted")
        with self.assertRaisesRegex(ReleaseError, ": changed, missing, unlisted$"):
            verify_checksums(self.scratch)

    def test_the_archive_has_a_program_that_runs_and_the_licences(self) -> None:
        program = f"#!/bin/sh\necho {DEMO_RESULT}\n".encode()
        archive = self.scratch / "archive.tar.gz"
        for name in ["pointsman-etcd", "LICENSE-etcd"]:
            (self.scratch / name).write_text(name)
        archive.write_bytes(plain_archive(program, self.scratch, "pointsman_1_amd64", datetime(2026, 1, 1, tzinfo=UTC)))
        play_demo(unpack_archive(archive, self.scratch), "the archive")
        for name in ["LICENSE-MIT", "LICENSE-etcd", "pointsman-etcd"]:
            self.assertTrue((self.scratch / "pointsman_1_amd64" / name).is_file(), name)

    def test_a_demo_that_fails_or_ends_early_is_an_error(self) -> None:
        for script in [f"echo {DEMO_RESULT}; exit 1", "exit 0"]:
            with self.assertRaisesRegex(ReleaseError, "the package"):
                play_demo(["sh", "-c", script], "the package")
