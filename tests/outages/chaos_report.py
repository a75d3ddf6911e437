"""The results of histories, their time lines, and the faults of Pointsman that are known."""

from collections import Counter
from dataclasses import dataclass, field
from textwrap import shorten

from chaos_history import History, Kind
from chaos_judge import LONGEST_GAP, OUTAGE_PAGED_WITHIN, Finding, Rule, customer_pauses, lost_commits, takeovers
from chaos_record import Record
from report import aligned

RESULT_FILE = "result.pickle"
COLUMNS = ["seed", "layout", "events", "moves", "commands", "no commit", "lost", "result"]
WIDTH = 160


@dataclass(frozen=True)
class KnownFailure:
    """A fault of Pointsman that is not fixed yet. The change that fixes it removes the entry."""

    cause: str
    rules: set[Rule]
    # One of these events must have begun before the rule was broken. Empty if the rule alone shows the cause.
    after: set[Kind] = field(default_factory=set)
    # At least two events must have been in effect within the time for a page.
    needs_overlap: bool = False

    def explains(self, finding: Finding, record: Record) -> bool:
        has_cause = not self.after or any(it.began < finding.time for it in record.of_kind(*self.after))
        due = finding.time + OUTAGE_PAGED_WITHIN
        concurrent = [it for it in record.occurrences if it.began < due and finding.time - LONGEST_GAP < it.repaired]
        return finding.rule in self.rules and has_cause and (len(concurrent) > 1 or not self.needs_overlap)


KNOWN_FAILURES = [
    KnownFailure(
        "a standby that has diverged after a restore can crash at its promotion, and no incident offers a remedy",
        {Rule.NOT_PROTECTED},
        {Kind.RESTORE},
    ),
]


@dataclass(frozen=True)
class Result:
    history: History
    findings: list[Finding]
    # None if the history could not be played to its end.
    record: Record | None = None

    def known_cause(self, finding: Finding) -> str | None:
        return next((it.cause for it in KNOWN_FAILURES if self.record and it.explains(finding, self.record)), None)

    @property
    def unexpected(self) -> list[Finding]:
        return [it for it in self.findings if not self.known_cause(it)]

    @property
    def summary(self) -> str:
        rules = (f"{it.rule} (known)" if self.known_cause(it) else it.rule for it in self.findings)
        return f"{'FAIL' if self.unexpected else 'fail'}: {', '.join(rules)}" if self.findings else "pass"


def time_line(record: Record, findings: list[Finding]) -> list[str]:
    entries = [(it.began, f"EVENT {it.event}") for it in record.occurrences]
    entries += [(it.ended, f"REPAIR {it.event}") for it in record.occurrences if it.event.lasts]
    entries += [(it.time, f"{it.server.name} commits") for it in takeovers(record)[1:]]
    entries += [
        (start, f"the customer cannot commit for {end - start:.0f} s") for start, end in customer_pauses(record)
    ]
    entries += [(it.time, f"the guard stops {it.server.name}") for it in record.guard_stops]
    entries += [(it.time, f"page: {it.first_line}") for it in record.pages]
    entries += [(it.time, f"operator: {it.page.command or it.page.text}") for it in record.actions]
    entries += [(it.time, f"BROKEN: {it.rule}") for it in findings]
    return [f"{time - record.began:6.1f}  {shorten(text, WIDTH)}" for time, text in sorted(entries)]


def details(result: Result, command: str, logs: str) -> str:
    lines = [command]
    for finding in result.findings:
        known = result.known_cause(finding)
        lines.append(f"{finding.rule}: {shorten(finding.text, 300)}" + (f" (known: {known})" if known else ""))
    if result.record:
        lines += time_line(result.record, result.findings)
    return "\n    ".join([*lines, f"logs: {logs}"])


def row(result: Result) -> list[str]:
    figures = ["-"] * 5
    if record := result.record:
        figures = [
            ", ".join(it.event.kind for it in sorted(record.occurrences, key=lambda it: it.began)),
            str(len(takeovers(record)) - 1),
            str(len(record.actions)),
            f"{sum(end - start for start, end in customer_pauses(record)):.0f} s",
            "-" if record.rows is None else str(len(lost_commits(record))),
        ]
    return [str(result.history.seed), result.history.layout.value, *figures, result.summary]


def report(results: list[Result], seconds: float) -> str:
    causes = Counter(result.known_cause(finding) for result in results for finding in result.findings)
    known = [f"known, in {count}: {cause}" for cause, count in causes.most_common() if cause]
    failed = sum(bool(it.unexpected) for it in results)
    total = f"{len(results)} histories in {seconds / 60:.1f} min; {failed} broke a rule for an unknown cause"
    return "\n".join([aligned([COLUMNS, *map(row, results)]), "", *known, total])
