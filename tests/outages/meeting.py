"""Lets timed trials wait for each other, so that none boots or ends while another one measures.

The trials have namespaces of their own, so they and the runner signal each other through files beside their logs.
"""

from collections.abc import Callable
from pathlib import Path

from commands import until

# Before the fault, and before its repair.
POINTS = ("installed", "measured")
WAIT_MAX = 10 * 60


def meet(logs: Path, point: str) -> None:
    """Called by a trial."""
    (logs / f"{point}.reached").touch()
    until(f"the other trials to be {point}", (logs / f"{point}.released").exists, WAIT_MAX, interval=0.5)


def release(group: list[Path], has_ended: Callable[[Path], bool]) -> None:
    """Called by the runner. It lets the trials pass each point that all of them have reached."""
    running = [logs for logs in group if not has_ended(logs)]
    for point in POINTS:
        if all((logs / f"{point}.reached").exists() for logs in running):
            for logs in running:
                (logs / f"{point}.released").touch()
