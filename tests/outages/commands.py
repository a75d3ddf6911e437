"""Runs programs, and waits for conditions."""

import shlex
import subprocess
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[2]


class StepError(Exception):
    """A step of the suite did not work."""


def run(*command: str | Path, stdin: str = "", timeout: float = 120, check: bool = True) -> str:
    """Returns the standard output."""
    words = [str(word) for word in command]
    try:
        result = subprocess.run(words, input=stdin, capture_output=True, text=True, timeout=timeout, check=False)
    except subprocess.TimeoutExpired:
        raise StepError(f"`{shlex.join(words)}` did not end within {timeout:.0f} s") from None
    if check and result.returncode:
        raise StepError(f"`{shlex.join(words)}` exited with {result.returncode}:\n{result.stdout}{result.stderr}")
    return result.stdout


def until(what: str, condition: Callable[[], object], seconds: float = 90, interval: float = 1) -> None:
    """Waits until the condition is true. A `StepError` counts as false."""
    deadline, last_error = time.monotonic() + seconds, ""
    while time.monotonic() < deadline:
        try:
            if condition():
                return
            last_error = ""
        except StepError as error:
            last_error = f"\n{error}"
        time.sleep(interval)
    raise StepError(f"waited {seconds:.0f} s for {what}{last_error}")


def expect(what: str, condition: object) -> None:
    if not condition:
        raise StepError(f"expected {what}")


def in_parallel[T](action: Callable[[T], object], items: list[T]) -> None:
    with ThreadPoolExecutor(len(items)) as pool:
        list(pool.map(action, items))
