"""The customers of the lived-in installation: real drivers with their pools, and an HTTP client with one connection."""

import shutil
import threading
from functools import partial
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException
from pathlib import Path

import network
from application import WEB_PORT, Clients, WebServer
from commands import until
from evidence import Commit, RealClient
from hosts import Host
from layouts import DATABASES, OFFICE, SERVICE_NAME, Node
from protocols import TIMEOUT, resolve

DIRECTORY = "/opt/drivers"
LIBRARIES = ":".join(f"/usr/share/java/{it}.jar" for it in ["HikariCP", "postgresql", "slf4j-api", "slf4j-nop"])
COMMANDS = {
    RealClient.JDBC: f"java -Xmx64m -XX:TieredStopAtLevel=1 -cp {LIBRARIES}:{DIRECTORY} Orders",
    RealClient.SQLALCHEMY: f"python3 -u {DIRECTORY}/orders.py",
}
# Each program numbers its own orders.
ORDERS_PER_CLIENT = 1_000_000


class KeptConnection:
    """Like Node's `fetch`, it asks DNS again only when its connection has ended."""

    def __init__(self, web_servers: list[WebServer]) -> None:
        self._web_servers = web_servers
        self._http: HTTPConnection | None = None

    def order(self, order: int) -> Node | None:
        try:
            with network.inside(OFFICE):
                http = self._http = self._http or HTTPConnection(resolve(SERVICE_NAME), WEB_PORT, timeout=TIMEOUT)
                http.request("POST", "/orders", str(order))
                response = http.getresponse()
                response.read()
        except OSError, HTTPException:
            self._http = None
            return None
        web_server = next(it for it in self._web_servers if it.node.address == http.host)
        return web_server.receipts[order] if response.status == HTTPStatus.OK else None


def record_commits(host: Host, client: RealClient, command: str, ledger: list[Commit]) -> None:
    servers = {node.address: node for node in DATABASES.values()}
    for line in host.lines_of(command, client.name.lower()):
        order, address, sent, acknowledged = line.split()
        ledger.append(Commit(int(order), servers[address], float(sent), float(acknowledged), False, client=client))


def start(host: Host, clients: Clients, web_servers: list[WebServer]) -> None:
    shutil.copytree(Path(__file__).with_name("drivers"), host.path(DIRECTORY))
    host.shell(f"javac -Xlint:all -Werror -cp {LIBRARIES} {DIRECTORY}/Orders.java")

    servers = ",".join(node.domain_name for node in DATABASES.values())
    for number, (client, program) in enumerate(COMMANDS.items(), 1):
        command = f"{program} {servers} {number * ORDERS_PER_CLIENT}"
        threading.Thread(target=partial(record_commits, host, client, command, clients.ledger), daemon=True).start()
    clients.start_real(RealClient.HTTP, KeptConnection(web_servers).order)
    until("a commit of each real client", lambda: {it.client for it in list(clients.ledger)} >= set(RealClient))
