"""The table of results."""

from dataclasses import dataclass
from pathlib import Path
from textwrap import shorten

from judge import Flag, Verdict
from trials import Trial

TRIAL_COLUMNS = ["scenario", "layout", "health", "right"]
MEASURED_COLUMNS = ["outcome", "no commit", "bound", "lost", "2 writers", "cause"]


@dataclass(frozen=True)
class Result:
    trial: Trial
    verdict: Verdict
    logs: Path

    @property
    def unexpected_flags(self) -> set[Flag]:
        return set(self.verdict.findings).difference(*(known.flags for known in self.trial.known_failures))

    @property
    def summary(self) -> str:
        if not self.verdict.findings:
            return "pass"
        return f"{'FAIL' if self.unexpected_flags else 'FAIL (known)'}: {', '.join(self.verdict.findings)}"


def cause_cell(result: Result) -> str:
    flags = set(result.verdict.findings)
    if flags & {Flag.FALSE_PAGE, Flag.FALSE_ALERT}:
        return "false"
    if Flag.NO_CAUSE in flags:
        return "missing"
    return "named" if result.trial.scenario.cause else "-"


def row(result: Result) -> list[str]:
    trial, cells = result.trial, ["-"] * len(MEASURED_COLUMNS)
    if measured := result.verdict.measurements:
        cells = [
            measured.outcome,
            f"{measured.seconds_without_commit:.1f} s",
            f"{measured.printed_bound:g} s" if measured.printed_bound else "-",
            str(measured.lost_commits),
            f"{measured.seconds_with_two_writers:.1f} s" if measured.seconds_with_two_writers else "no",
            cause_cell(result),
        ]
    return [trial.name, trial.layout.value, trial.health.value, trial.right, *cells, result.summary]


def table(results: list[Result]) -> str:
    rows = [[*TRIAL_COLUMNS, *MEASURED_COLUMNS, "result"], *map(row, results)]
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    return "\n".join("  ".join(map(str.ljust, cells, widths)).rstrip() for cells in rows)


def details(result: Result) -> str:
    trial, findings = result.trial, result.verdict.findings
    lines = [
        f"make outages SEED={trial.seed} ONLY={trial.name} LAYOUT={trial.layout.value}",
        *(f"{flag}: {shorten(finding, 300)}" for flag, finding in findings.items()),
        *(f"known cause: {known.cause}" for known in trial.known_failures if known.flags & set(findings)),
        f"history: {', '.join(event.__name__ for event in trial.events)}",
        f"logs: {result.logs}",
    ]
    return "\n    ".join(lines)


def report(results: list[Result], seconds: float) -> str:
    failed = [result for result in results if result.verdict.findings]
    known = sum(not result.unexpected_flags for result in failed)
    total = f"{len(results) - len(failed)} passed, {len(failed)} failed ({known} known), in {seconds / 60:.1f} min"
    return "\n\n".join([*map(details, failed), table(results), total])
