"""Chooses the areas and linters for a list of changed files."""

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path, PurePosixPath

from rules import rule_for

SUITES = ["clusters", "integration", "system"]
# A string that is only a path with a directory, such as "../../docs/start/tutorial.md".
PATH_LITERAL = re.compile(r'"(?:\.\./|/)*([\w.-]+(?:/[\w.-]+)+)"')


def own_area(path: str) -> str | None:
    """The crate or test module that a file belongs to."""
    match PurePosixPath(path).parts:
        case ["crates", _, crate, _, *_]:
            return crate
        case ["tests", suite, module, *_] if suite in SUITES and module != "main.rs":
            return module.partition(".")[0]
        case ["src", *_]:
            return "cli"
    return None


class Checkout:
    def __init__(self, root: Path) -> None:
        self.root = root

    def _paths(self, pattern: str) -> list[str]:
        return [str(file.relative_to(self.root)) for file in self.root.glob(pattern)]

    @cached_property
    def test_sources(self) -> list[str]:
        return [path for suite in SUITES for path in self._paths(f"tests/{suite}/**/*.rs")]

    @cached_property
    def test_areas(self) -> set[str]:
        return {"cases", "histories", "promotions", *filter(None, map(own_area, self.test_sources))}

    @cached_property
    def crates(self) -> set[str]:
        return set(filter(None, map(own_area, self._paths("crates/*/*/Cargo.toml"))))

    @cached_property
    def areas(self) -> set[str]:
        """The names that tests/run.sh accepts."""
        return {"cli", *self.crates, *self.test_areas}

    @cached_property
    def _readers(self) -> dict[str, set[str]]:
        readers = defaultdict(set)
        for source in [*self.test_sources, *self._paths("src/**/*.rs"), *self._paths("crates/*/*/src/**/*.rs")]:
            if area := own_area(source):
                for path in PATH_LITERAL.findall(self._text(source)):
                    readers[path].add(area)
        return readers

    def readers_of(self, path: str) -> set[str]:
        """The areas that have this path in a string. The tests of the guides omit `docs/`."""
        if path.endswith(".rs"):
            return set()
        return self._readers.get(path, set()) | self._readers.get(path.removeprefix("docs/"), set())

    def has_long_tests(self, path: str) -> bool:
        return path in self.test_sources and "#[ignore" in self._text(path)

    def _text(self, path: str) -> str:
        file = self.root / path
        return file.read_text(errors="replace") if file.is_file() else ""


@dataclass
class Selection:
    """Each entry has the files that are the reason for it."""

    areas: dict[str, list[str]] = field(default_factory=lambda: defaultdict(list))
    linters: dict[str, list[str]] = field(default_factory=lambda: defaultdict(list))
    # The commands that test what this selection leaves out.
    covered_by: dict[str, list[str]] = field(default_factory=lambda: defaultdict(list))


def areas_for(checkout: Checkout, path: str) -> set[str]:
    areas = {*rule_for(path).areas.split(), *checkout.readers_of(path)}
    if area := own_area(path):
        areas.add(area)
    # The rules of the architecture apply to all code of the program.
    if path.startswith(("crates/", "src/")) and path.endswith((".rs", "Cargo.toml")):
        areas.add("layers")
    # The change may have removed an area.
    return areas & checkout.areas


def select(checkout: Checkout, files: Iterable[str]) -> Selection:
    selection = Selection()
    for path in files:
        rule = rule_for(path)
        for area in areas_for(checkout, path):
            selection.areas[area].append(path)
        for linter in rule.linters.split():
            selection.linters[linter].append(path)
        if rule.covered_by:
            selection.covered_by[rule.covered_by].append(path)
        elif checkout.has_long_tests(path):
            selection.covered_by["make test-long"].append(path)
    return selection


def summarise(files: list[str]) -> str:
    return files[0] if len(files) == 1 else f"{files[0]} and {len(files) - 1} more"


def reasons(chosen: dict[str, list[str]]) -> Iterator[str]:
    """One line for each group of names that were chosen for the same files."""
    names_by_files = defaultdict(list)
    for name, files in sorted(chosen.items()):
        names_by_files[tuple(files)].append(name)
    for group, names in sorted(names_by_files.items()):
        yield f"{summarise(list(group))}: {' '.join(names)}"
