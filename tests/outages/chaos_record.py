"""What really happened in a history. All times are seconds on one monotonic clock."""

from dataclasses import dataclass, field
from enum import Enum

from chaos_history import Event, Kind
from evidence import Action, Commit, Page, Prediction
from layouts import Node


@dataclass(frozen=True)
class Occurrence:
    """An event that has taken place. It is left out if its host was off."""

    event: Event
    began: float
    # When its repair began, and when that was complete.
    ended: float
    repaired: float
    # What `workflow ready` has said about this fault just before, if it is one that is predicted.
    prediction: Prediction | None = None


@dataclass(frozen=True)
class GuardStop:
    time: float
    server: Node


class Outlook(Enum):
    """What an incident in `status` says will happen."""

    FAILOVER = "A failover starts automatically"
    NO_FAILOVER = "No failover starts without an operator"


@dataclass(frozen=True)
class Forecast:
    time: float
    site: Node
    outlook: Outlook


@dataclass(frozen=True)
class Record:
    began: float
    end: float
    occurrences: list[Occurrence]
    ledger: list[Commit]
    # The orders that the writer has at the end; None if there is no writer.
    rows: set[int] | None
    # The channel's messages.
    pages: list[Page] = field(default_factory=list)
    actions: list[Action] = field(default_factory=list)
    guard_stops: list[GuardStop] = field(default_factory=list)
    forecasts: list[Forecast] = field(default_factory=list)
    # The times at which a database host could not read from etcd's quorum.
    without_quorum: dict[Node, list[float]] = field(default_factory=dict)
    # The times at which no site, other than a witness, was running and linked to the channel.
    without_site: list[float] = field(default_factory=list)
    # The errors of the read-only commands that pages have printed.
    failed_commands: list[str] = field(default_factory=list)
    # True if only an approval allows a failover to lose an acknowledged commit.
    loses_nothing: bool = False
    # Why the database is not protected at the end; None if it is.
    unprotected: str | None = None

    def of_kind(self, *kinds: Kind) -> list[Occurrence]:
        return [it for it in self.occurrences if it.event.kind in kinds]

    def is_undisturbed(self, start: float, end: float) -> bool:
        """Whether the history has reached `end`, and no event began or was repaired within the period."""
        begins = any(start < it.began < end for it in self.occurrences)
        ends = any(start < it.repaired and it.ended < end for it in self.occurrences)
        return end <= self.end and not begins and not ends

    def lacked_quorum(self, server: Node, start: float, end: float) -> bool:
        return any(start <= time <= end for time in self.without_quorum.get(server, []))
