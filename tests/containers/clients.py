"""The DNS clients and the regions' web servers, and the configuration that ties them together."""

import contextlib
import re
import socket
import threading
import time
from pathlib import Path
from types import TracebackType
from typing import Self

from sandbox import CLIENT, expect

EU, US = "198.51.100.10", "198.51.100.20"
WWW = "www.gtm.example.com"
QUERY_INTERVAL = 0.1
STREAM_SECONDS_MAX = 600

ZONE = "$TTL 1h\n@ SOA ns1 hostmaster 1 1h 15m 14d 1m\n@ NS ns1\nns1 A 192.0.2.53\n"
CONFIGURATION = f"""\
version: 1
mode: answer
listen: {{dns: ["0.0.0.0:5353"], http: "0.0.0.0:8053"}}
follow: true
reload_guard: {{enforce: true, strict: true}}
dns: {{shutdown_delay: 10s, resolvers: ["{CLIENT}"]}}
zones: [{{name: gtm.example.com, file: gtm.example.com.zone}}]
regions:
  eu: {{layers: {{service: [{{tcp: {{address: "{EU}:8080"}}}}]}}}}
  us: {{layers: {{service: [{{tcp: {{address: "{US}:8080"}}}}]}}}}
services:
  www: {{names: [{WWW}], policy: {{failover: [eu, us]}}, answers: {{eu: {EU}, us: {US}}}}}
"""


def serve_regions() -> None:
    listener = socket.create_server(("", 8080))

    def accept() -> None:
        while True:
            listener.accept()[0].close()

    threading.Thread(target=accept, daemon=True).start()


def ask(server: str, name: str = WWW, port: int = 53, over_tcp: bool = False) -> str | None:
    """The first address of the answer, the empty string if it has none, and None without a response in 2 s."""
    labels = b"".join(bytes([len(label)]) + label.encode() for label in name.split("."))
    query = bytes.fromhex("0001 0000 0001 0000 0000 0000") + labels + bytes.fromhex("00 0001 0001")
    length = len(query).to_bytes(2) if over_tcp else b""

    kind = socket.SOCK_STREAM if over_tcp else socket.SOCK_DGRAM
    with socket.socket(type=kind) as client, contextlib.suppress(OSError):
        client.settimeout(2)
        client.connect((server, port))
        client.send(length + query)
        records = client.recv(4096)[len(length + query) :]

        # Type A, class IN, the TTL, and four octets of data.
        found = re.search(rb"\x00\x01\x00\x01.{4}\x00\x04(.{4})", records, re.DOTALL)
        return socket.inet_ntoa(found[1]) if found else ""
    return None


class Stream:
    """Asks ten times a second, each time from a new port and without waiting for earlier responses."""

    def __init__(self, server: str, name: str = WWW, port: int = 53) -> None:
        self.answers: dict[float, str | None] = {}
        self._question = (server, name, port)
        self._ends = threading.Event()
        self._sender = threading.Thread(target=self._send, daemon=True)

    def __enter__(self) -> Self:
        self._sender.start()
        return self

    def __exit__(self, kind: object, error: BaseException | None, trace: TracebackType | None) -> None:
        self._ends.set()
        self._sender.join()

    def _send(self) -> None:
        def one(sent_at: float) -> None:
            self.answers[sent_at] = ask(*self._question)

        queries = []
        deadline = time.monotonic() + STREAM_SECONDS_MAX
        while not self._ends.wait(QUERY_INTERVAL) and time.monotonic() < deadline:
            queries.append(threading.Thread(target=one, args=[time.monotonic()]))
            queries[-1].start()
        for query in queries:
            query.join()

    def lost(self) -> list[float]:
        """The times of the queries without a response."""
        return [at for at, answer in self.answers.items() if answer is None]

    def changes(self) -> list[str]:
        """The answers in their order, without repetitions."""
        answers = [answer for _, answer in sorted(self.answers.items()) if answer is not None]
        return [answer for at, answer in enumerate(answers) if at == 0 or answer != answers[at - 1]]


def commands_of(guide: str, containing: str) -> str:
    """The first indented block of a how-to guide that contains a string."""
    page = Path(f"docs/how-to/{guide}.md").read_text()
    blocks = [str(it) for it in re.findall(r"\n\n((?: {4}.*\n)+)", page) if containing in it]
    expect(f"a block with `{containing}` in {guide}.md", blocks)
    return blocks[0]
