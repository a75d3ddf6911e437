"""The shop: a web server in each region, its clients, and their ledger."""

import itertools
import logging
import threading
import time
from collections.abc import Callable
from contextlib import closing
from enum import Enum
from functools import partial
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException

import network
from evidence import Commit
from layouts import DATABASES, OFFICE, SERVICE_NAME, WEB_SERVERS, Node, Place
from protocols import TIMEOUT, Session, resolve, serve_http

WEB_PORT = 8080
COMMIT_INTERVAL = 0.5
SLOW_REQUEST_TIME = 0.3
WRITER_TEST = "SET transaction_read_only = off"
SLOW_STATEMENT = f"{WRITER_TEST}; SELECT pg_sleep({SLOW_REQUEST_TIME})"


class Health(Enum):
    """What the health endpoint of a web server needs."""

    WEB = "web"
    LOCAL_DATABASE = "local-db"
    ANY_WRITER = "any-writer"


def insert(session: Session, order: int) -> bool:
    return session.execute(f"INSERT INTO orders VALUES ({order})")


def start_web_server(node: Node, health: Health, failing: set[Place]) -> None:
    """The server writes only to the database in its own region. It answers 503 while that region is in `failing`."""
    orders = Session(node, DATABASES[node.place])
    checks = {place: Session(node, server) for place, server in DATABASES.items()}

    def respond(path: str, body: bytes) -> bool:
        if node.place in failing:
            return False
        if path == "/orders":
            return insert(orders, int(body))
        if path == "/slow":
            time.sleep(SLOW_REQUEST_TIME)
            return checks[node.place].execute(WRITER_TEST)
        if path != "/healthz":
            return False
        match health:
            case Health.WEB:
                return True
            case Health.LOCAL_DATABASE:
                return checks[node.place].execute("SELECT 1")
            case Health.ANY_WRITER:
                local_first = sorted(checks, key=lambda place: place is not node.place)
                return any(checks[place].execute(WRITER_TEST) for place in local_first)

    network.attach(node)
    serve_http(node, WEB_PORT, respond)


def order_by_name(order: int) -> Place | None:
    """Returns the region that has acknowledged the order."""
    try:
        with network.inside(OFFICE):
            address = resolve(SERVICE_NAME)
            with closing(HTTPConnection(address, WEB_PORT, timeout=TIMEOUT)) as http:
                http.request("POST", "/orders", str(order))
                status = http.getresponse().status
    except (OSError, HTTPException):
        return None
    return next(node.place for node in WEB_SERVERS if node.address == address) if status == HTTPStatus.OK else None


def order_directly(session: Session, region: Place, order: int) -> Place | None:
    return region if insert(session, order) else None


class ServersInTurn:
    """Like libpq with `target_session_attrs=read-write`: keeps a working connection, or else tries each server."""

    def __init__(self) -> None:
        self._sessions = {region: Session(OFFICE, node) for region, node in DATABASES.items()}
        self._writer: Place | None = None

    def order(self, order: int) -> Place | None:
        candidates = [self._writer] if self._writer else list(self._sessions)
        self._writer = next((region for region in candidates if insert(self._sessions[region], order)), None)
        return self._writer


class Clients:
    """A customer, and a job on each database host. The jobs reveal a writer that is cut off."""

    def __init__(self, first_order: int = 1) -> None:
        self.ledger: list[Commit] = []
        self._orders = itertools.count(first_order)
        self._stopped = threading.Event()
        self._threads: list[threading.Thread] = []

    def start(self, customer: Callable[[int], Place | None]) -> None:
        self._start("the customer", customer, by_name=True)
        for region, node in DATABASES.items():
            self._start(f"the job on {node.name}", partial(order_directly, Session(node, node), region), by_name=False)

    def stop(self) -> None:
        self._stopped.set()
        for thread in self._threads:
            thread.join()

    def serving_region(self) -> Place | None:
        """The region of the customer's last commit, if that was a moment ago."""
        last = next((commit for commit in reversed(self.ledger) if commit.by_name), None)
        return last.region if last and time.monotonic() - last.acknowledged < 2 * TIMEOUT else None

    def _start(self, name: str, send: Callable[[int], Place | None], by_name: bool) -> None:
        def keep_ordering() -> None:
            previous = None
            while not self._stopped.wait(COMMIT_INTERVAL):
                order, sent = next(self._orders), time.monotonic()
                if region := send(order):
                    self.ledger.append(Commit(order, region, sent, time.monotonic(), by_name))
                if region is not previous:
                    logging.info("%s %s", name, f"commits in {region.value}" if region else "cannot commit")
                previous = region

        self._threads.append(threading.Thread(target=keep_ordering, daemon=True))
        self._threads[-1].start()
