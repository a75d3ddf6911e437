"""The website: a web server in each region, and the etcd in which they can store their orders."""

import json
import random
from base64 import b64encode
from contextlib import closing
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException

import network
from application import WEB_PORT
from commands import in_parallel
from hosts import Host
from infrastructure import etcd_url
from layouts import Node, Place
from protocols import HttpServer, serve_http
from website_evidence import ETCD_NODES, WEB_NODES

ETCD_PORT = 2379
ETCD_PEER_PORT = 2380
ETCD_TIMEOUT = 5


def succeeds(source: Node, target: Node, port: int, path: str, body: str, timeout: float) -> bool:
    """Sends a POST request over a new connection."""
    try:
        with network.inside(source), closing(HTTPConnection(target.address, port, timeout=timeout)) as http:
            http.request("POST", path, body)
            return http.getresponse().status == HTTPStatus.OK
    except OSError, HTTPException:
        return False


class Website:
    """The web server of one region. Its health URL does not depend on etcd, but its orders do."""

    def __init__(self, region: Place, uses_etcd: bool) -> None:
        self.node = WEB_NODES[region]
        # This share of all requests fails at random, including those for the health URL.
        self.error_share = 0.0
        self._uses_etcd = uses_etcd
        self._server: HttpServer | None = None

    def start(self) -> None:
        self._server = serve_http(self.node, WEB_PORT, self._respond)

    def stop(self) -> None:
        """The host then refuses connections."""
        server, self._server = self._server, None
        if server:
            server.shutdown()
            server.server_close()

    def _respond(self, path: str, _body: bytes, _client: str) -> bool:
        if self._server is None or random.random() < self.error_share:
            return False
        if path == "/orders" and self._uses_etcd:
            order = json.dumps({"key": b64encode(b"order").decode()})
            return succeeds(self.node, ETCD_NODES[self.node.place], ETCD_PORT, "/v3/kv/put", order, ETCD_TIMEOUT)
        return path in ("/healthz", "/orders")


def start_application_etcd(members: list[Host]) -> None:
    peer_urls = {host.node.name: f"http://{host.node.address}:{ETCD_PEER_PORT}" for host in members}

    def start_member(host: Host) -> None:
        settings = {
            "NAME": host.node.name,
            "LISTEN_CLIENT_URLS": etcd_url(host),
            "ADVERTISE_CLIENT_URLS": etcd_url(host),
            "LISTEN_PEER_URLS": peer_urls[host.node.name],
            "INITIAL_ADVERTISE_PEER_URLS": peer_urls[host.node.name],
            "INITIAL_CLUSTER": ",".join(f"{name}={url}" for name, url in peer_urls.items()),
            # A busy machine must not cause an election.
            "HEARTBEAT_INTERVAL": "300",
            "ELECTION_TIMEOUT": "3000",
        }
        host.write("/etc/default/etcd", "".join(f"ETCD_{key}={value}\n" for key, value in settings.items()))
        host.shell("systemctl start etcd")

    in_parallel(start_member, members)
