"""What can be observed from outside. All times are seconds on one monotonic clock."""

import math
import re
from dataclasses import dataclass, field
from enum import StrEnum

from layouts import Node, Place

COMMAND = re.compile(
    r"""pointsman workflow (?:approve|run|retry) [^\n`]*?--reason (?:"[^"]*"|'[^']*'|\w+)(?: --even-if-[a-z-]+)*"""
)


class RealClient(StrEnum):
    """A driver connects to the primary's name, unless it has a list of all servers."""

    JDBC = "pgjdbc with HikariCP"
    JDBC_WITH_LIST = "pgjdbc with HikariCP and a list of servers"
    SQLALCHEMY = "psycopg with SQLAlchemy"
    SQLALCHEMY_WITH_LIST = "psycopg with SQLAlchemy and a list of servers"
    NODE_POSTGRES = "node-postgres"
    PGX = "pgx"
    PGX_WITH_LIST = "pgx with a list of servers"
    HTTP = "the HTTP client that keeps its connection"


@dataclass(frozen=True)
class Commit:
    order: int
    server: Node
    sent: float
    acknowledged: float
    # True for the customer, who follows DNS; false for a job on a database host, and for the pool.
    by_name: bool
    # The number of the pooled connection, if the pool has sent the order.
    connection: int | None = None
    client: RealClient | None = None
    # The real client's thread that has sent the order.
    worker: int = 0

    @property
    def region(self) -> Place:
        return self.server.place


@dataclass(frozen=True)
class Role:
    """What a database server says about itself. Other servers appear by their names."""

    is_writer: bool
    # None unless the server is replicating at this moment.
    upstream: str | None = None
    synchronous_standbys: frozenset[str] = frozenset()
    # The settings that decide when a commit is acknowledged.
    durability: dict[str, str] = field(default_factory=dict)

    @property
    def summary(self) -> str:
        return f"{'writer' if self.is_writer else 'read-only'}, upstream {self.upstream or 'none'}"

    def __str__(self) -> str:
        parts = [self.summary]
        parts += [f"synchronous standby {name}" for name in sorted(self.synchronous_standbys)]
        parts += [f"{name}={value}" for name, value in sorted(self.durability.items())]
        return ", ".join(parts)


@dataclass(frozen=True)
class Pool:
    size: int
    # The TTL that a name server gave for the service before the fault.
    ttl: int


@dataclass(frozen=True)
class Page:
    time: float
    text: str
    from_prometheus: bool = False
    # True for an alert of Prometheus that would wake somebody.
    is_critical: bool = False
    # The site that has sent a message to the channel.
    site: str | None = None

    @property
    def command(self) -> str | None:
        """The command that the page offers above its details to end an outage, preferably an approval."""
        commands: list[str] = COMMAND.findall(self.without_details)
        return min(commands, key=lambda command: " approve " not in command, default=None)

    @property
    def first_line(self) -> str:
        """All that a pager shows."""
        return self.text.partition("\n")[0]

    @property
    def without_details(self) -> str:
        return self.text.partition("\nDetails: ")[0]

    @property
    def is_question(self) -> bool:
        return " approve " in (self.command or "")

    @property
    def lost_commits(self) -> int | None:
        """The number of lost commits that the page reports."""
        count = re.search(r"(\d+) (?:or more )?transactions? of `\S+` (?:is|are) lost", self.text)
        return int(count[1]) if count else None

    @property
    def reports_lower_bound(self) -> bool:
        is_hedged = re.search(r"At least \d+ transactions? of `\S+` (?:is|are) lost", self.text) is not None
        is_counted_by_rejoin = re.search(r"only its old data in .* has at least \d+ transaction", self.text) is not None
        return is_hedged or is_counted_by_rejoin or self.reports_uncounted_loss

    @property
    def reports_uncounted_loss(self) -> bool:
        return re.search(r"unknown number of transactions of `\S+` may be lost", self.text) is not None


@dataclass(frozen=True)
class Action:
    """The operator has run the command of a page."""

    time: float
    page: Page


@dataclass(frozen=True)
class Prediction:
    """What `workflow ready` has said about the loss, just before it."""

    result: str
    why: str = ""
    within_seconds: int | None = None


@dataclass(frozen=True)
class Request:
    ended: float
    succeeded: bool


@dataclass(frozen=True)
class ProxyClient:
    """A client that sends one request after the other through a proxy."""

    recipe: str
    requests: list[Request]
    # When the first site showed that the standby's region serves; None if the service has not moved.
    dial: float | None

    def wait_after(self, start: float) -> float:
        """The time until the next successful request has ended."""
        return next((it.ended - start for it in self.requests if it.succeeded and it.ended > start), math.inf)


@dataclass(frozen=True)
class Restart:
    """A period in which the writer was restarted in place."""

    name: str
    began: float
    ended: float
    # The seconds that the server needed to stop and to start, or for which the fault kept it down.
    unavoidable: float
    # The seconds that the customer may have to wait beyond that.
    allowance: float


@dataclass(frozen=True)
class Attachments:
    """The orders that the writer had at one moment, and those that have reached what is attached to it."""

    orders: set[int]
    consumed: set[int]
    replicated: set[int]
    replica: Node
    restored: set[int]


@dataclass(frozen=True)
class Evidence:
    ledger: list[Commit]
    # The orders that the writer has at the end; None if there is no writer.
    rows: set[int] | None
    pages: list[Page]
    actions: list[Action]
    # None if `pointsman check` prints no bound.
    printed_bound: float | None
    planned_moves: int
    fault: float
    repair: float
    end: float
    # The errors of the scenario's `commands`.
    failed_commands: tuple[str, ...] = ()
    # For how many seconds a brief fault itself kept the customer from committing.
    interruption: float = 0
    # None if a question has the same limit as a move.
    question_bound: float | None = None
    prediction: Prediction | None = None
    proxy_clients: tuple[ProxyClient, ...] = ()
    pool: Pool | None = None
    # False for a database system that keeps no log of transactions.
    is_loss_countable: bool = True
    restarts: tuple[Restart, ...] = ()
    # True if only an approval allows a failover to lose an acknowledged commit.
    loses_nothing: bool = False
    # How long commits may wait for a lost synchronous standby.
    stall: float | None = None
    # The failed commits of a customer whose PgBouncer is paused during the move.
    pooled_errors: int = 0
    # True if servers were only shut down cleanly. No commit may then be lost, and no question asked, at any time.
    is_clean: bool = False
    # See `Scenario.hands_over`.
    hands_over: bool = False
    # For each site that could be asked just before the repair, the first lines of the incidents in its status.
    incidents: dict[str, list[str]] = field(default_factory=dict)
    attachments: Attachments | None = None


@dataclass(frozen=True)
class Failback:
    """The time from the end of an outage's evidence until all should be as it was before the fault."""

    ledger: list[Commit]
    # The orders that the writer has at the beginning and at the end.
    rows_before: set[int]
    rows: set[int]
    # The roles before the fault and at the end. A server that does not answer is missing.
    roles_before: dict[str, Role]
    roles: dict[str, Role]
    # The pairs of servers that may have exchanged their roles, because the database system elects one of the two.
    peers: tuple[tuple[str, ...], ...] = ()
    pool: Pool | None = None


def printed_bound(check_output: str, guards: bool, fault: str = "") -> float | None:
    """The bound whose line names `fault`, or else the longest one.

    Without guards a person must act, so it is the bound for the start of the workflow.
    """
    label = "commit again" if guards else "a silent primary starts the workflow"
    return bound_after(label, check_output, re.escape(fault) if guards else "")


def question_bound(check_output: str) -> float | None:
    """The time within which a promotion that needs an approval asks for it."""
    return bound_after("it asks", check_output)


def bound_after(label: str, check_output: str, ending: str = "") -> float | None:
    found = re.findall(rf"{label} within +(?=\d)(?:(\d+) min ?)?(?:([\d.]+) s)?.*{ending}", check_output)
    return max((60 * int(minutes or 0) + float(seconds or 0) for minutes, seconds in found), default=None)
