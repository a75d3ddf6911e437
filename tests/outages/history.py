"""Harmless events before the fault. None of them may change how the outage ends."""

import random
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from functools import partial

import manual
import network
from commands import until
from hosts import Host
from installation import CONFIGURATION, FAILBACK_TIME
from lab import Lab, Metrics
from layouts import STANDBY, WEB_SERVERS, WRITER, Layout, Node

Event = Callable[[Lab, random.Random], None]
EVENTS_PER_HISTORY = 3
# A failover and failback take as long as the rest of a trial.
FAILBACK_SHARE = 0.3


def hide_web_server(site: Host, server: Node) -> None:
    with network.cut(site.node.address, server.address):
        until(f"{site.node.name} to miss {server.name}", lambda: not Metrics(site).is_healthy(server.place))


def blip(lab: Lab, choices: random.Random) -> None:
    """One site briefly loses a web server."""
    # For a single site, the loss of the writer's web server is an outage.
    servers = [node for node in WEB_SERVERS if len(lab.sites) > 1 or node.place is STANDBY.place]
    hide_web_server(choices.choice(lab.sites), choices.choice(servers))


def blip_at_leader(lab: Lab, _: random.Random) -> None:
    hide_web_server(lab.leader(), next(node for node in WEB_SERVERS if node.place is WRITER.place))


def reload(lab: Lab, choices: random.Random) -> None:
    """Another service is rolled out, one site after the other."""
    name = f"blog{choices.getrandbits(16)}"
    answers = ", ".join(f"{node.place.value}: {{a: [{node.address}]}}" for node in WEB_SERVERS)
    service = f"{{names: [{name}.gtm.example.com], policy: {{failover: [eu-west, us-east]}}, answers: {{{answers}}}}}"
    for site in choices.sample(lab.sites, len(lab.sites)):
        text = manual.edited(site.read(CONFIGURATION), {"\nservices:\n": f"\nservices:\n  {name}: {service}\n"})
        site.write(CONFIGURATION, text)
        site.shell("pointsman reload")


def restart(lab: Lab, choices: random.Random) -> None:
    choices.choice(lab.sites).shell("systemctl restart pointsman")


def new_leader(lab: Lab, _: random.Random) -> None:
    old = lab.leader()
    other = next(site for site in lab.sites if site is not old)
    old.shell("systemctl stop pointsman")
    until("another site to lead", lambda: lab.leader(according_to=other) is not old)
    old.shell("systemctl start pointsman")


def failback(lab: Lab, _: random.Random) -> None:
    """A planned failover and the way back, as `init` prints them."""
    for move, target in zip(lab.first_test, [STANDBY, WRITER], strict=True):
        lab.sites[0].shell(move)
        until(f"{target.name} to be promoted", partial(lab.system.has_writer_in, target.place), seconds=120, interval=5)
        lab.until_calm()


def await_failback(lab: Lab) -> None:
    """The hosts share this machine's clock, so the schedule is moved instead."""
    lab.until_calm()
    soon = f"{datetime.now(UTC) + timedelta(seconds=80):%H:%M}"
    for site in lab.sites:
        site.write(CONFIGURATION, manual.edited(site.read(CONFIGURATION), {f'"{FAILBACK_TIME}"': f'"{soon}"'}))
        site.shell("pointsman reload")
    until("the scheduled failback", partial(lab.system.has_writer_in, WRITER.place), seconds=180, interval=5)
    lab.until_calm()


def choose(layout: Layout, choices: random.Random) -> list[Event]:
    events: list[Event] = [blip, reload, restart]
    if len(layout.sites) > 1:
        events += [blip_at_leader, new_leader]
    chosen = choices.sample(events, EVENTS_PER_HISTORY)
    if choices.random() < FAILBACK_SHARE:
        chosen.insert(choices.randint(0, len(chosen)), failback)
    return chosen
