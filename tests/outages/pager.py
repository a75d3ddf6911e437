"""Receives the messages of Pointsman's channel and the alerts of Prometheus."""

import json
import logging
import time

from evidence import Page
from layouts import OFFICE
from protocols import serve_http

PAGER_PORT = 9093


class Pager:
    def __init__(self) -> None:
        self.pages: list[Page] = []
        self._known_alerts: set[str] = set()

    def start(self) -> None:
        serve_http(OFFICE, PAGER_PORT, self._receive)

    def _receive(self, path: str, body: bytes) -> bool:
        if path.endswith("/alerts"):
            for alert in json.loads(body):
                # Prometheus repeats an alert while it fires, and when it ends.
                identity = json.dumps([alert["labels"], alert["startsAt"]], sort_keys=True)
                if identity not in self._known_alerts:
                    self._known_alerts.add(identity)
                    text = f"{alert['labels']['alertname']}: {alert['annotations']['summary']}"
                    self._add(Page(time.monotonic(), text, from_prometheus=True))
        elif body:
            self._add(Page(time.monotonic(), json.loads(body)["text"]))
        return True

    def _add(self, page: Page) -> None:
        logging.info("%s: %s", "alert" if page.from_prometheus else "page", page.text.replace("\n", "\n    "))
        self.pages.append(page)
