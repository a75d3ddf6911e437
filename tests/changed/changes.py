"""Asks Git which files have changed."""

import os
import subprocess
from dataclasses import dataclass
from pathlib import Path

MAIN_BRANCHES = ["upstream/main", "origin/main", "main"]


class GitError(Exception):
    """The change cannot be determined. The message says why."""


@dataclass(frozen=True)
class Change:
    description: str
    files: list[str]


def git(root: Path, *arguments: str) -> str:
    try:
        done = subprocess.run(["git", "-C", root, *arguments], capture_output=True, check=False)
    except FileNotFoundError:
        raise GitError("git is not installed") from None
    if done.returncode != 0:
        raise GitError(f"`git {' '.join(arguments)}` failed: {os.fsdecode(done.stderr).strip()}")
    return os.fsdecode(done.stdout)


def listed_files(root: Path, command: str, *arguments: str) -> list[str]:
    return git(root, command, "-z", *arguments).split("\0")[:-1]


def commit_named(root: Path, name: str) -> str | None:
    try:
        return git(root, "rev-parse", "--verify", "--quiet", "--end-of-options", f"{name}^{{commit}}").strip()
    except GitError:
        return None


def files_since(root: Path, commit: str) -> list[str]:
    """Includes uncommitted and untracked files, and both names of a file that was moved."""
    changed = listed_files(root, "diff", "--name-only", "--no-renames", commit, "--")
    untracked = listed_files(root, "ls-files", "--others", "--exclude-standard")
    return sorted({*changed, *untracked})


def files_since_fork(root: Path, commit: str) -> list[str]:
    """Leaves out what has changed only on the other commit's branch."""
    return files_since(root, git(root, "merge-base", "HEAD", commit).strip())


def find_change(root: Path, since: str = "") -> Change:
    # Fails with Git's own message outside a repository.
    git(root, "rev-parse", "--git-dir")

    if since:
        commit = commit_named(root, since)
        if not commit:
            raise GitError(f"SINCE={since} is not a commit")
        return Change(f"the changes since {since}", files_since_fork(root, commit))

    if files := files_since(root, "HEAD"):
        return Change("the uncommitted changes", files)

    main = next((name for name in MAIN_BRANCHES if commit_named(root, name)), "main")
    for branch in ["@{upstream}", main]:
        if commit_named(root, branch) and (files := files_since_fork(root, branch)):
            name = git(root, "rev-parse", "--abbrev-ref", branch).strip()
            return Change(f"the commits that {name} lacks", files)

    if not commit_named(root, "HEAD^"):
        raise GitError("the last commit has no parent; fetch more history, or run `make test`")
    return Change("the last commit", files_since(root, "HEAD^"))
