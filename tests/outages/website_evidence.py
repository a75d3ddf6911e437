"""The hosts of a website, and what can be observed from outside. All times are seconds on one monotonic clock."""

from dataclasses import dataclass

from evidence import Page
from layouts import Node, Place

REGIONS = (Place.EU_WEST, Place.US_EAST, Place.LONDON)
NAME_SERVERS = [Node("fra1", Place.EU_WEST, 3), Node("nyc1", Place.US_EAST, 3), Node("lon1", Place.LONDON, 3)]
WEB_NODES = {region: Node(f"web{number}", region, 2) for number, region in enumerate(REGIONS, 1)}
# The application's own etcd. Pointsman checks it, and stores nothing in it.
ETCD_NODES = {region: Node(f"etcd{number}", region, 1) for number, region in enumerate(REGIONS, 1)}

# What the faults hit.
LOST_NAME_SERVER = NAME_SERVERS[0]
MISROUTED_SITE = NAME_SERVERS[0]
BROKEN_REGION = Place.US_EAST


@dataclass(frozen=True)
class Period:
    began: float
    ended: float

    def overlaps(self, other: Period) -> bool:
        return self.began < other.ended and other.began < self.ended

    def contains(self, other: Period) -> bool:
        return self.began <= other.began and other.ended <= self.ended


@dataclass(frozen=True)
class Visit:
    """A client has asked the resolver, and has sent a request to the address that it got."""

    period: Period
    # None if the resolver gave no address.
    region: Place | None
    succeeded: bool


@dataclass(frozen=True)
class Survey:
    """One name server was asked so often that its weighted answers have named every region that it serves."""

    period: Period
    server: Node
    regions: frozenset[Place]
    # False if a query got no address. The name server may then serve more regions than these.
    is_complete: bool = True

    def __str__(self) -> str:
        names = ", ".join(region.value for region in REGIONS if region in self.regions) or "no region"
        return f"{self.server.name} names {names}{'' if self.is_complete else ', and fails a query'}"


@dataclass(frozen=True)
class WebsiteEvidence:
    visits: list[Visit]
    surveys: list[Survey]
    pages: list[Page]
    # From the fault until its repair. A rolling deployment is one fault.
    fault: Period
    end: float
    # When the web server of a region was stopped.
    stops: dict[Place, Period]
