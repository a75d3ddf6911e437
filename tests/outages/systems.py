"""What the suite needs from a database system. Each system has a module of its own."""

from abc import ABC, abstractmethod
from contextlib import suppress
from dataclasses import dataclass
from typing import ClassVar

from commands import StepError, expect
from evidence import Attachments, Role
from hosts import Host
from layouts import DATABASES, Node, Place
from protocols import Session

# The prefix for a query of a server that may accept the connection and never answer.
IMPATIENTLY = "timeout 15"


@dataclass(frozen=True)
class Service:
    """How Debian's package runs a server."""

    package: str
    unit: str
    process: str
    # A further file of settings that the server reads when it starts, and what such a file must begin with.
    extra_settings: str
    settings_header: str
    # A statement that returns no rows, and that a read-only server accepts.
    idle_statement: str
    # Commands that stop the server without systemd. The last one is the most similar to a crash.
    own_stops: tuple[str, ...]
    # The command that makes a restarted writer writable while automation is off.
    reopening: str
    # How many seconds a restart may cost the customer, beyond the server's own stop and start.
    restart_allowance: float


class System(ABC):
    """The servers as a customer runs them before Pointsman is installed. `WRITER` is the first writer."""

    name: ClassVar[str]
    session: ClassVar[type[Session]]
    # Only the systems whose scenarios stop or restart a server have this.
    service: ClassVar[Service]
    servers: ClassVar[tuple[Node, ...]] = tuple(DATABASES.values())
    # The servers that `install` must fill.
    empty_servers: ClassVar[tuple[Node, ...]] = ()
    # Further hosts, for the votes of a system that elects its writer.
    voters: ClassVar[tuple[Node, ...]] = ()
    # Hosts that Pointsman does not know.
    other_hosts: ClassVar[tuple[Node, ...]] = ()
    # True if the system itself replaces a lost writer with another server of the same region.
    elects: ClassVar[bool] = False
    # False if the servers keep no log of transactions, so that nobody can count the lost ones.
    logs_transactions: ClassVar[bool] = True
    # True if a failover may lose an acknowledged commit only with an approval.
    loses_nothing: ClassVar[bool] = False

    def __init__(self, hosts: dict[Node, Host]) -> None:
        self.hosts = hosts
        self.server_hosts = [hosts[node] for node in self.servers]

    @abstractmethod
    def start(self) -> None:
        """Starts the servers and their replication, and creates what `session` needs to insert orders."""

    @abstractmethod
    def init_options(self) -> list[str]:
        """The options of `init` that only this system needs."""

    def adapt(self, workstation: Host, directory: str) -> bool:
        """Edits the files that `init` has written, and returns whether it has changed any."""
        return False

    def follow_notes(self, notes: list[str]) -> None:
        """Does what `install` has left to the operator. Most systems are set up so that nothing is left."""
        expect(f"`install` to leave nothing to the operator: {notes}", not notes)

    @abstractmethod
    def orders(self, server: Node) -> set[int]:
        """The orders that a server has."""

    @abstractmethod
    def role(self, server: Node) -> Role:
        """Asks the server itself, and raises `StepError` if it does not answer."""

    def attachments(self, writer: Node) -> Attachments | None:
        """None if only the standbys and the application use the database."""
        return None

    def host_name(self, server: Node) -> str:
        """The name or address by which Pointsman and the other servers know a server."""
        return server.domain_name

    def name_of(self, host_name: str) -> str | None:
        """The server that has this name or address."""
        return next((it.name for it in self.servers if host_name in (it.domain_name, it.address)), None)

    def servers_in(self, region: Place) -> list[Node]:
        return [node for node in self.servers if node.place is region]

    def possible_writers(self, region: Place) -> list[Node]:
        """The servers that a region's applications are configured with."""
        return self.servers_in(region) if self.elects else [DATABASES[region]]

    def roles(self) -> dict[str, Role]:
        """Omits the servers that do not answer."""
        roles = {}
        for server in self.servers:
            with suppress(StepError):
                roles[server.name] = self.role(server)
        return roles

    def is_standby(self, server: Node) -> bool:
        """False if it does not answer."""
        with suppress(StepError):
            return not self.role(server).is_writer
        return False

    def has_writer_in(self, region: Place) -> bool:
        return any(self.role(server).is_writer for server in self.possible_writers(region))

    def is_replicating(self) -> bool:
        return all(role.is_writer or role.upstream for role in map(self.role, self.servers))
