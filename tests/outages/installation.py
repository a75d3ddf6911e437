"""Sets Pointsman up with `init` and its printed steps only."""

import json
import logging
import shutil
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from typing import TypedDict

import infrastructure
import manual
from application import WEB_PORT
from commands import StepError, until
from hosts import Host
from infrastructure import etcd_url
from lab import HTTP_PORT, Lab
from layouts import DATABASES, OFFICE, RESOLVER, SERVICE_NAME, WEB_SERVERS
from pager import PAGER_PORT
from protocols import PASSWORD

DIRECTORY = "/etc/pointsman"
CONFIGURATION = f"{DIRECTORY}/pointsman.yaml"
UNITS = "/etc/systemd/system"
# No trial lasts until then.
FAILBACK_TIME = f"{datetime.now(UTC) + timedelta(hours=12):%H:%M}"


class PrintedStep(TypedDict):
    text: str
    site: str | None
    host: str | None
    command: str | None
    content: str | None
    settings: str | None


def install(lab: Lab, adapt: Callable[[Host], None] | None = None) -> None:
    """`adapt` edits the files at the first site, before they are copied."""
    steps = run_init(lab)
    if adapt:
        adapt(lab.sites[0])
    for step in steps:
        follow(lab, step)
    infrastructure.start_prometheus(lab)


def run_init(lab: Lab) -> list[PrintedStep]:
    """docs/start/production.md"""
    system = lab.system
    options = [
        f"--to {DIRECTORY} --name {SERVICE_NAME} --resolver {RESOLVER.address}",
        f"--check http://shop.example.com:{WEB_PORT}/healthz --password-file /root/admin.password",
        f"--channel http://{OFFICE.address}:{PAGER_PORT}/ --http 0.0.0.0:{HTTP_PORT} --failback {FAILBACK_TIME}",
        *(f"--region {node.place.value}={node.address}" for node in WEB_SERVERS),
        *(f"--database {it.place.value}={system.host_name(it)}:{system.session.port}" for it in system.servers),
        *system.init_options(),
    ]
    for node in lab.layout.sites:
        region = f"@{node.place.value}" if node.place in DATABASES else ""
        option = "--witness" if node == lab.layout.witness else "--name-server"
        options.append(f"{option} {node.name}={node.address}{region}")
    if len(lab.sites) > 1 or lab.guards or lab.daemon_unit == "patroni":
        options.append(f"--etcd {','.join(map(etcd_url, lab.sites))}")
    lab.sites[0].write("/root/admin.password", PASSWORD)
    output = lab.sites[0].shell(f"umask 027; pointsman init database -o json {' '.join(options)}")
    steps: list[PrintedStep] = json.loads(output)["steps"]
    return steps


def follow(lab: Lab, step: PrintedStep) -> None:
    site = next((site for site in lab.sites if site.node.name == step["site"]), lab.sites[0])
    command = step["command"] or ""
    if "first test" in command:
        # The first test is an event of the history, so that some installations have never failed over.
        lab.first_test.append(command)
        return
    logging.info("init: %s", step["text"])
    if command.endswith("doctor"):
        lab.until_calm()
        # The readiness test is slow at this distance, so only the scenario `no-fault` waits for it.
        until("`doctor` to find no error", lambda: site.shell(f"{command} --skip workflows"), seconds=45, interval=3)
    elif step["host"]:
        host = next(lab.hosts[it] for it in lab.system.servers if lab.system.host_name(it) == step["host"])
        if "copy this directory" in step["text"]:
            copy_files(site, host)
        if lab.guards or not command.startswith("pointsman guard"):
            host.shell(f"cd {DIRECTORY}\n{command}")
    elif command:
        site.shell(f"cd {DIRECTORY}\n{lab.system.with_password(command)}")
        if step["settings"]:
            lab.system.apply_settings(step["settings"])
    elif "/etc/default/etcd" in step["text"] and step["settings"]:
        for other in lab.sites[1:]:
            copy_files(site, other)
        infrastructure.start_etcd(lab, step["settings"])
    elif "to the parent zone" in step["text"] and step["content"]:
        infrastructure.delegate(lab, step["content"])
    else:
        raise StepError(f"`init` printed a step that installation.py cannot follow: {step['text']}")


def copy_files(source: Host, target: Host) -> None:
    shutil.copytree(source.path(DIRECTORY), target.path(DIRECTORY), dirs_exist_ok=True)


def guard_options(lab: Lab) -> str:
    options = " ".join(f"--ask http://{site.node.address}:{HTTP_PORT}" for site in lab.sites)
    return f"{options} --site {lab.sites[0].node.name}" if len(lab.sites) > 1 else options


def install_guard(lab: Lab, host: Host) -> None:
    """docs/how-to/guard-a-database.md"""
    changes = {"eu-west": host.node.place.value, "--ask http://lon1.example.com:8053": guard_options(lab)}
    host.shell(manual.edited(manual.code_block(host, "guard-a-database", "--install"), changes))
