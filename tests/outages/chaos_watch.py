"""Observes, once a second and from outside, what the judge needs besides the ledger and the pages."""

import json
import ssl
import threading
import time
from collections.abc import Callable
from contextlib import closing, suppress
from functools import partial
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from typing import NotRequired, TypedDict
from urllib.parse import urlsplit

import network
from chaos_record import Forecast, GuardStop, Outlook
from hosts import Host
from infrastructure import ETCDCTL_VARIABLES, etcd_url
from lab import HTTP_PORT, Lab
from layouts import OFFICE, Node

INTERVAL = 1
TIMEOUT = 2


class Choice(TypedDict):
    what: str
    command: NotRequired[str]


class Incident(TypedDict):
    actions: list[str]
    choices: list[Choice]


def get(source: Node, http: HTTPConnection, path: str) -> bytes:
    """Empty if there is no successful answer. The connection opens again at the next request."""
    try:
        with network.inside(source):
            http.request("GET", path)
            response = http.getresponse()
            body = response.read()
    except OSError, HTTPException:
        http.close()
        return b""
    return body if response.status == HTTPStatus.OK else b""


def etcd_connection(site: Host) -> HTTPConnection:
    if not site.path(ETCDCTL_VARIABLES).exists():
        return HTTPConnection(urlsplit(etcd_url(site)).netloc, timeout=TIMEOUT)

    variables = dict(line.removeprefix("ETCDCTL_").split("=") for line in site.read(ETCDCTL_VARIABLES).split())
    tls = ssl.create_default_context(cafile=site.path(variables["CACERT"]))
    tls.load_cert_chain(site.path(variables["CERT"]), site.path(variables["KEY"]))
    return HTTPSConnection(urlsplit(variables["ENDPOINTS"]).netloc, timeout=TIMEOUT, context=tls)


def incidents_at(site: Node) -> list[Incident] | None:
    """As the operator's office gets them; None if the site does not answer there."""
    with closing(HTTPConnection(site.address, HTTP_PORT, timeout=TIMEOUT)) as http:
        status = get(OFFICE, http, "/v1/status")
    return json.loads(status).get("incidents", []) if status else None


class Watch:
    def __init__(self, lab: Lab, has_sites: bool) -> None:
        self.forecasts: list[Forecast] = []
        self.without_site: list[float] = []
        self.without_quorum: dict[Node, list[float]] = {server: [] for server in lab.system.servers}
        self._lab = lab
        self._stopped = threading.Event()

        for server in lab.system.servers:
            self._repeat(partial(self._test_quorum, server, [etcd_connection(site) for site in lab.sites]))
        if has_sites:
            self._repeat(self._ask_sites)

    def stop(self) -> None:
        self._stopped.set()

    def _repeat(self, look: Callable[[], None]) -> None:
        def keep_looking() -> None:
            while not self._stopped.wait(INTERVAL):
                look()

        threading.Thread(target=keep_looking, daemon=True).start()

    def _test_quorum(self, server: Node, members: list[HTTPConnection]) -> None:
        """A member's health includes a read that needs the quorum. The member that has answered is asked first."""
        began = time.monotonic()
        for _ in members:
            if get(server, members[0], "/health"):
                return
            members.append(members.pop(0))
        self.without_quorum[server] += range(int(began), int(time.monotonic()) + 1)

    def _ask_sites(self) -> None:
        began, answers = time.monotonic(), 0
        for site in self._lab.layout.sites:
            if (incidents := incidents_at(site)) is None:
                continue
            # A witness has no secret of the channel.
            answers += site != self._lab.layout.witness
            actions = " ".join(action for it in incidents for action in it["actions"])
            self.forecasts += [Forecast(time.monotonic(), site, it) for it in Outlook if it.value in actions]
        if not answers:
            self.without_site += range(int(began), int(time.monotonic()) + 1)


def guard_stops(lab: Lab) -> list[GuardStop]:
    stops, offset = [], time.time() - time.monotonic()
    for host in lab.system.server_hosts:
        for line in host.journal("short-unix", "POINTSMAN_EVENT=guard.stops").splitlines():
            # The journal's own remarks begin with no time.
            with suppress(ValueError):
                stops.append(GuardStop(float(line.split()[0]) - offset, host.node))
    return stops
