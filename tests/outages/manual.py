"""Takes files and commands from the installed manual, so that the suite runs what a customer would copy."""

import re
import textwrap

from commands import StepError
from hosts import Host

DOCUMENTS = "/usr/share/doc/pointsman"
EXAMPLES = f"{DOCUMENTS}/examples"
# What differs between the manual's examples and the suite's installation.
LOCAL_NAMES = {
    "shop-db": "db",
    "postgresql@16": "postgresql@15",
    "postgresql/16": "postgresql/15",
    "postgresql-16": "postgresql-15",
}


def localised(text: str) -> str:
    for old, new in LOCAL_NAMES.items():
        text = text.replace(old, new)
    return text


def edited(text: str, changes: dict[str, str]) -> str:
    """Replaces strings. Each must occur, so that a changed example cannot silently disable an edit."""
    for old, new in changes.items():
        if old not in text:
            raise StepError(f"cannot find `{old}` in:\n{text}")
        text = text.replace(old, new)
    return text


def example(host: Host, name: str) -> str:
    return localised(host.read(f"{EXAMPLES}/{name}"))


def code_block(host: Host, guide: str, containing: str) -> str:
    """The first fenced or indented block of a how-to guide that contains a string."""
    page = host.read(f"{DOCUMENTS}/docs/how-to/{guide}.md")
    for fenced, indented in re.findall(r"```\w*\n((?s:.*?)) *```|\n\n((?: {4}.*\n)+)", page):
        if containing in (block := localised(fenced or indented)):
            return textwrap.dedent(block)
    raise StepError(f"docs/how-to/{guide}.md has no code block with `{containing}`")
