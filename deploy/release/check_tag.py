#!/usr/bin/env -S python3 -B
"""Fails unless a tag names the version that the sources have. See docs/development/releasing.md."""

import argparse
import re
import sys
from pathlib import Path

from system import REPOSITORY

# The first match in each file is the version.
PLACES = [
    ("Cargo.toml", r'^version = "(.+)"'),
    ("debian/changelog", r"^pointsman \((.+?)\)"),
    ("deploy/helm/pointsman/Chart.yaml", r"^version: (\S+)"),
    ("deploy/helm/pointsman/Chart.yaml", r"^appVersion: (\S+)"),
    ("deploy/kubernetes.yaml", r"image: \S+/pointsman:(\S+)"),
]


def mismatches(tag: str, root: Path) -> list[str]:
    if not tag.startswith("v"):
        return [f"the tag must be `v` and the version, as in TAG=v1.2.3, but it is `{tag}`"]
    found = []
    for file, pattern in PLACES:
        match = re.search(pattern, (root / file).read_text(), re.MULTILINE)
        if not match:
            found.append(f"{file} has no version")
        elif f"v{match[1]}" != tag:
            found.append(f"the tag is {tag}, but {file} has `{match[0]}`")
    return found


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("tag", help="for example v1.2.3")
    tag = parser.parse_args().tag
    if errors := mismatches(tag, REPOSITORY):
        sys.exit("\n".join(f"error: {error}" for error in errors))
    print(f"{tag} is the version of the sources")


if __name__ == "__main__":
    main()
