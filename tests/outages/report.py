"""The table of results."""

from dataclasses import dataclass
from pathlib import Path
from textwrap import shorten

from judge import Flag, Outcome, Verdict
from trials import Trial
from website_scenarios import WEBSITE_LAYOUT, WebsiteScenario

TIMES = ["no commit", "in total"]
FIGURES = [*TIMES, "bound", "predicted", "lost", "2 writers"]
COLUMNS = ["scenario", "layout", "health", "right", "outcome", *FIGURES, "cause", "result"]
PEER_COLUMNS = ["scenario", "layout", "writer", "before repair", *TIMES, "lost", "2 writers", "result"]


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
            return "measured" if self.trial.peer else "pass"
        return f"{'FAIL' if self.unexpected_flags else 'FAIL (known)'}: {', '.join(self.verdict.findings)}"


@dataclass(frozen=True)
class WebsiteResult:
    scenario: WebsiteScenario
    verdict: Verdict
    logs: Path

    @property
    def summary(self) -> str:
        return f"FAIL: {', '.join(self.verdict.findings)}" if self.verdict.findings else "pass"


def cause_cell(result: Result) -> str:
    flags = set(result.verdict.findings)
    if flags & {Flag.FALSE_PAGE, Flag.FALSE_ALERT}:
        return "false"
    if Flag.NO_CAUSE in flags:
        return "missing"
    return "named" if result.trial.scenario.cause else "-"


def row(result: Result, columns: list[str]) -> list[str]:
    trial = result.trial
    cells = {
        "scenario": trial.name,
        "layout": trial.layout.value,
        "health": trial.health.value,
        "right": trial.right,
        "result": result.summary,
    }
    if measured := result.verdict.measurements:
        if predicted := measured.prediction:
            cells["predicted"] = f"{predicted.within_seconds} s" if predicted.within_seconds else predicted.result
        cells |= {
            "outcome": measured.outcome,
            "writer": "moved" if measured.has_moved else "stayed",
            "before repair": "down" if measured.outcome is Outcome.DOWN else "commits",
            "no commit": f"{measured.seconds_without_commit:.1f} s",
            "in total": f"{measured.total_seconds_without_commit:.1f} s",
            "bound": f"{measured.printed_bound:g} s" if measured.printed_bound else None,
            "lost": None if measured.lost_commits is None else str(measured.lost_commits),
            "2 writers": f"{measured.seconds_with_two_writers:.1f} s" if measured.seconds_with_two_writers else "no",
            "cause": cause_cell(result),
        }
    return [cells.get(column) or "-" for column in columns]


def table(results: list[Result]) -> str:
    columns = PEER_COLUMNS if all(result.trial.peer for result in results) else COLUMNS
    return aligned([columns, *(row(result, columns) for result in results)])


def aligned(rows: list[list[str]]) -> str:
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    return "\n".join("  ".join(map(str.ljust, cells, widths, strict=True)).rstrip() for cells in rows)


def details(result: Result) -> str:
    trial, findings = result.trial, result.verdict.findings
    peer = f" PEER={trial.peer}" if trial.peer else ""
    lines = [
        f"make outages{peer} SEED={trial.seed} ONLY={trial.name} LAYOUT={trial.layout.value}",
        *(f"{flag}: {shorten(finding, 300)}" for flag, finding in findings.items()),
        *(f"known cause: {known.cause}" for known in trial.known_failures if known.flags & set(findings)),
        f"history: {', '.join(event.__name__ for event in trial.events) or 'none'}",
        f"logs: {result.logs}",
    ]
    return "\n    ".join(lines)


def website_table(results: list[WebsiteResult]) -> str:
    rows = ([result.scenario.name, WEBSITE_LAYOUT, result.summary] for result in results)
    return aligned([["scenario", "layout", "result"], *rows])


def website_details(result: WebsiteResult) -> str:
    lines = [
        f"make outages ONLY={result.scenario.name}",
        *(f"{flag}: {shorten(finding, 300)}" for flag, finding in result.verdict.findings.items()),
        f"logs: {result.logs}",
    ]
    return "\n    ".join(lines)


def report(results: list[Result], websites: list[WebsiteResult], seconds: float) -> str:
    failed = [result for result in results if result.verdict.findings]
    failed_websites = [result for result in websites if result.verdict.findings]
    failures = len(failed) + len(failed_websites)
    successes = len(results) + len(websites) - failures
    known = sum(not result.unexpected_flags for result in failed)
    passed = "measured" if not websites and all(result.trial.peer for result in results) else "passed"

    parts = [*map(details, failed), *map(website_details, failed_websites)]
    if results:
        parts.append(table(results))
    if websites:
        parts.append(website_table(websites))
    parts.append(f"{successes} {passed}, {failures} failed ({known} known), in {seconds / 60:.1f} min")
    return "\n\n".join(parts)
