"""An operator who knows nothing about the fault, and only pastes the commands of pages."""

import logging
import socket
import time

import network
from evidence import COMMAND, Action, Page
from hosts import Host
from lab import HTTP_PORT, Lab
from layouts import OFFICE

READING_TIME = 3


def is_reachable(site: Host) -> bool:
    try:
        with network.inside(OFFICE), socket.create_connection((site.node.address, HTTP_PORT), timeout=0.5):
            return True
    except OSError:
        return False


class Operator:
    def __init__(self, lab: Lab) -> None:
        self.actions: list[Action] = []
        self._lab = lab

    def attend(self, pages: list[Page], is_overdue: bool) -> None:
        """Answers a question at once, and follows other advice only when the automation has had its time."""
        after = self.actions[-1].page.time if self.actions else 0
        unread = [page for page in pages if after < page.time < time.monotonic() - READING_TIME and page.command]
        due = [page for page in unread if page.is_question] or (unread if is_overdue else [])
        if not due or not (site := next(filter(is_reachable, self._lab.sites), None)):
            return
        self.follow(site, due[-1], due[-1].command or "")

    def follow(self, site: Host, page: Page, command: str) -> None:
        self.actions.append(Action(time.monotonic(), page))
        output = self._paste(site, command)
        # A refusal prints the command that overrides it.
        if override := next((it for it in COMMAND.findall(output) if "--even-if-" in it), None):
            self._paste(site, override)

    def _paste(self, site: Host, command: str) -> str:
        output = site.shell(f"{command} 2>&1", check=False)
        logging.info("operator at %s: %s\n    %s", site.node.name, command, output.strip().replace("\n", "\n    "))
        return output
