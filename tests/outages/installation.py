"""Sets Pointsman up with `init`, its bundles and its printed steps only."""

import json
import logging
import random
import shutil
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from typing import TypedDict

import infrastructure
import manual
from application import WEB_PORT
from commands import StepError, until
from hosts import Host
from lab import HTTP_PORT, BaseLab, Lab
from layouts import DATABASES, MONITOR, OFFICE, RESOLVER, SERVICE_NAME, WEB_SERVERS, Node
from pager import PAGER_PORT
from protocols import PASSWORD

DIRECTORY = "/etc/pointsman"
CONFIGURATION = f"{DIRECTORY}/pointsman.yaml"
UNITS = "/etc/systemd/system"
# The operator's directory, on the monitoring host.
WORKSPACE = "/home/operator/pointsman"
# No trial lasts until then.
FAILBACK_TIME = f"{datetime.now(UTC) + timedelta(hours=12):%H:%M}"

# Edits the files in a directory of a host, before they reach the other hosts.
Adaptation = Callable[[Host, str], None]


class InstallError(StepError):
    """`pointsman install` itself has failed."""


class PrintedStep(TypedDict):
    text: str
    site: str | None
    host: str | None
    command: str | None
    content: str | None
    settings: str | None


class Report(TypedDict):
    """The JSON output of `install`."""

    changes: list[str]
    waiting: list[str]
    missing: list[str]
    notes: list[str]


def install(lab: Lab, order: random.Random, adapt: Adaptation | None = None) -> None:
    """docs/start/production.md. `order` decides in which order the hosts are installed."""
    workstation = lab.hosts[MONITOR]
    options = init_options(lab)
    # `install` runs etcd only for several sites.
    if len(lab.sites) == 1 and lab.guards:
        options.append(f"--etcd {infrastructure.start_single_etcd(lab.sites[0])}")
    workstation.write(f"{WORKSPACE}/admin.password", PASSWORD)
    workstation.shell(f"chown -R nobody {WORKSPACE}")
    steps = parse_steps(as_operator(lab, f"pointsman init database -o json {' '.join(options)}"))

    is_adapted = lab.system.adapt(workstation, WORKSPACE)
    if adapt:
        adapt(workstation, WORKSPACE)
    if not lab.guards and "guards: true" in workstation.read(f"{WORKSPACE}/hosts.yaml"):
        edit(lab, "hosts.yaml", {"guards: true": "guards: false"})
    if is_adapted or adapt or not lab.guards:
        as_operator(lab, "pointsman bundle")

    installations = [step["command"] or "" for step in steps if step["host"]]
    shuffled = order.sample(installations, len(installations))
    for command in sorted(shuffled, key=lambda it: target_of(lab, it) in lab.system.empty_servers):
        option = "--create-standby" if target_of(lab, command) in lab.system.empty_servers else ""
        lab.system.follow_notes(over_ssh(lab, command, option)["notes"])
    until_complete(lab)
    for step in steps:
        if not step["host"]:
            follow(lab, step)
    infrastructure.start_prometheus(lab)


def init_options(lab: Lab) -> list[str]:
    system = lab.system
    options = [
        f"--name {SERVICE_NAME} --resolver {RESOLVER.address}",
        f"--check http://shop.example.com:{WEB_PORT}/healthz",
        "" if system.empty_servers else "--password-file admin.password",
        f"--channel http://{OFFICE.address}:{PAGER_PORT}/ --http 0.0.0.0:{HTTP_PORT} --failback {FAILBACK_TIME}",
        *(f"--region {node.place.value}={node.address}" for node in WEB_SERVERS),
        *(f"--database {it.place.value}={system.host_name(it)}:{system.session.port}" for it in system.servers),
        *system.init_options(),
    ]
    for node in lab.layout.sites:
        region = f"@{node.place.value}" if node.place in DATABASES else ""
        option = "--witness" if node == lab.layout.witness else "--name-server"
        options.append(f"{option} {node.name}={node.address}{region}")
    return options


def parse_steps(output: str) -> list[PrintedStep]:
    steps: list[PrintedStep] = json.loads(output)["steps"]
    return steps


def as_operator(lab: BaseLab, command: str) -> str:
    """Runs a command without root, in the operator's directory."""
    return lab.hosts[MONITOR].shell(f"cd {WORKSPACE}; umask 027; runuser -u nobody -- {command}")


def edit(lab: BaseLab, name: str, changes: dict[str, str]) -> None:
    """Edits a file in the operator's directory."""
    workstation, path = lab.hosts[MONITOR], f"{WORKSPACE}/{name}"
    workstation.write(path, manual.edited(workstation.read(path), changes))


def host_at(lab: BaseLab, address: str) -> Host:
    if address in lab.renumbered:
        return lab.hosts[lab.renumbered[address]]
    return next(host for node, host in lab.hosts.items() if address in (node.address, node.domain_name))


def target_of(lab: BaseLab, printed: str) -> Node:
    """The host of a printed command that begins with `ssh HOST`."""
    return host_at(lab, printed.split()[1]).node


def with_bundle(lab: BaseLab, host: Host, bundle: str, command: str, check: bool = True) -> str:
    """Runs a command as root, with a bundle of the operator's directory as its standard input."""
    shutil.copy(lab.hosts[MONITOR].path(f"{WORKSPACE}/{bundle}"), host.path("/root/bundle"))
    return host.shell(f"umask 077; {command} < /root/bundle", check=check)


def over_ssh(lab: BaseLab, printed: str, options: str = "") -> Report:
    """Runs a printed command of the form `ssh HOST sudo COMMAND < BUNDLE`."""
    logging.info("%s", printed)
    ssh, address, sudo, *command, redirection, bundle = printed.split()
    if (ssh, sudo, redirection) != ("ssh", "sudo", "<"):
        raise StepError(f"cannot follow the printed command: {printed}")
    host = host_at(lab, address)
    lab.bundles[host.node] = bundle
    try:
        output = with_bundle(lab, host, bundle, f"{' '.join(command)} -o json {options}")
    except StepError as error:
        raise InstallError(error) from error
    report: Report = json.loads(output)
    return report


def until_complete(lab: BaseLab) -> None:
    """Waits until no host has a step left that has waited for another host."""

    def is_complete(host: Host) -> bool:
        return not host.path(f"{UNITS}/multi-user.target.wants/pointsman-install.service").is_symlink()

    until("the hosts to complete their installation", lambda: all(map(is_complete, lab.hosts.values())), seconds=180)


def follow(lab: BaseLab, step: PrintedStep) -> None:
    """A step that follows the installation of the hosts."""
    site = next((site for site in lab.sites if site.node.name == step["site"]), lab.sites[0])
    command = (step["command"] or "").removeprefix("sudo ")
    if "first test" in command:
        # The first test is an event of the history, so that some installations have never failed over.
        lab.first_test.append(command)
        return
    logging.info("init: %s", step["text"])
    if command.endswith("doctor"):
        lab.until_calm()
        # The readiness test is slow at this distance, so only the scenario `no-fault` waits for it.
        until("`doctor` to find no error", lambda: site.shell(f"{command} --skip workflows"), seconds=45, interval=3)
    elif command:
        site.shell(f"cd {DIRECTORY}\n{command}")
    elif "to the parent zone" in step["text"] and step["content"]:
        infrastructure.delegate(lab, step["content"])
    elif "Open the console" in step["text"]:
        server = step["text"].partition("https://")[2].partition("/")[0]
        login = f"--server {server} --server-ca pointsman-ca.pem --token-file console.token"
        as_operator(lab, f"pointsman api whoami {login}")
    else:
        raise StepError(f"`init` printed a step that installation.py cannot follow: {step['text']}")


def guard_options(lab: Lab) -> str:
    options = " ".join(f"--ask http://{site.node.address}:{HTTP_PORT}" for site in lab.sites)
    return f"{options} --site {lab.sites[0].node.name}" if len(lab.sites) > 1 else options


def install_guard(lab: Lab, host: Host) -> None:
    """docs/how-to/guard-a-database.md"""
    changes = {"eu-west": host.node.place.value, "--ask http://lon1.example.com:8053": guard_options(lab)}
    host.shell(manual.edited(manual.code_block(host, "guard-a-database", "--install"), changes))
