"""The rare procedures of an installation's life, with the commands of the manual. The customer keeps committing."""

import json
import logging
import re
import shlex
import shutil
import textwrap
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from random import Random

import infrastructure
import manual
import network
from bundles import block, voters
from commands import expect, run, until
from guards import until_guarded, until_reported
from hosts import Host
from installation import (
    DIRECTORY,
    WORKSPACE,
    Report,
    as_operator,
    edit,
    over_ssh,
    target_of,
    until_complete,
    with_bundle,
)
from lab import Lab
from layouts import MONITOR, OFFICE, RESOLVER, ROUTER, SERVICE_NAME, STANDBY, WEB_SERVERS, WRITER, Node
from limits import HARMLESS_PAUSE
from maintenance import switch_over, until_protected
from postgresql import PSQL, Postgresql, start_empty_cluster
from powers import logs_in, secret
from protocols import resolve
from servers import accepts_commits

SAVED_BUNDLE = "/var/lib/pointsman-install/bundle.tar"
NEW_VERSION = Path("/var/cache/pointsman-tests/postgresql-17")
SECOND_PORT = 5433
# The firewall rules of the hosts that have left an address. They last until the trial ends.
ABANDONED = ExitStack()


def procedure(lab: Lab, containing: str) -> str:
    """The hosts have no `sudo`, and the suite is root there."""
    return manual.code_block(lab.hosts[MONITOR], "manage-the-database", containing).replace("sudo ", "")


def run_as_operator(lab: Lab, script: str) -> None:
    as_operator(lab, f"sh -ec {shlex.quote(script)}")


def paste(lab: Lab, command: str = "pointsman bundle", empty: tuple[Node, ...] = ()) -> list[Report]:
    """Runs the commands that `bundle` prints. The hosts in `empty` get `--create-standby`."""
    *installations, last = json.loads(as_operator(lab, f"{command} -o json"))["commands"]
    reports = [over_ssh(lab, it, "--create-standby" if target_of(lab, it) in empty else "") for it in installations]
    as_operator(lab, last)
    until_complete(lab)
    return reports


def predictions(lab: Lab, workflow: str = "") -> set[str]:
    """What `workflow ready` predicts for the losses that one workflow covers, or any."""
    tested = json.loads(lab.leader().shell(f"pointsman workflow ready {workflow} -o json", check=False))
    return {it["result"] for each in tested for it in each.get("rehearsals", [])}


def until_ready(lab: Lab) -> None:
    def is_ready() -> bool:
        lab.leader().shell("pointsman workflow ready")
        return predictions(lab) == {"recovers"}

    until_protected(lab)
    until_guarded(lab)
    until("a prediction of unattended failovers", is_ready, seconds=120, interval=5)


@contextmanager
def uninterrupted(lab: Lab, name: str) -> Iterator[None]:
    logging.info("procedure: %s", name)
    began = time.monotonic()
    yield
    times = [began, *(it.acknowledged for it in list(lab.ledger) if it.by_name and it.acknowledged > began)]
    pause = max(later - earlier for earlier, later in zip(times, [*times[1:], time.monotonic()], strict=True))
    logging.info("the customer's longest pause was %.1f s", pause)
    expect(f"the customer to keep committing during {name}, and not to wait {pause:.1f} s", pause < HARMLESS_PAUSE)


def standbys_created(lab: Lab, _: Random) -> None:
    """`install` has made the first standby. The former primary's host is replaced, and the other loses its data."""
    until_ready(lab)
    switch_over(lab, STANDBY)

    with uninterrupted(lab, "the replacement of a host"):
        host = lab.hosts[WRITER]
        host.replace()
        start_empty_cluster(host)
        (command,) = (it for it in all_commands(lab) if target_of(lab, it) == WRITER)
        refusal = over_ssh_refused(lab, command)
        expect(f"the empty cluster to be noticed: {refusal}", "add --create-standby" in refusal)
        over_ssh(lab, command, "--create-standby")
        until_complete(lab)
        until_protected(lab)

    switch_over(lab, WRITER)
    with uninterrupted(lab, "the rebuild of a standby"):
        lab.hosts[STANDBY].shell(procedure(lab, "main.damaged"))
        until_ready(lab)


def all_commands(lab: Lab) -> list[str]:
    commands: list[str] = json.loads(as_operator(lab, "pointsman bundle --all -o json"))["commands"]
    return commands[:-1]


def over_ssh_refused(lab: Lab, printed: str) -> str:
    host, bundle = lab.hosts[target_of(lab, printed)], printed.split()[-1]
    return with_bundle(lab, host, bundle, "pointsman install --yes - 2>&1", check=False)


def fetch_new_version() -> None:
    """A trial has no route to a registry."""
    if not (NEW_VERSION / "bin").exists():
        create = ["micromamba", "create", "-y", "-q", "--override-channels", "-c", "conda-forge"]
        run(*create, "-p", NEW_VERSION, "postgresql=17", timeout=900)


def major_upgrade(lab: Lab, _: Random) -> None:
    """Debian 12 has one version of PostgreSQL, so the new one is linked to where its package would be."""
    site, writer, standby = lab.sites[-1], lab.hosts[WRITER], lab.hosts[STANDBY]
    for host in [writer, standby]:
        shutil.copytree(NEW_VERSION, host.path(str(NEW_VERSION)), symlinks=True)
        host.shell(f"ln -s {NEW_VERSION} /usr/lib/postgresql/17")

    site.shell(procedure(lab, "automation off"))
    upgrade = manual.edited(procedure(lab, "pg_upgradecluster"), {"16 main": "15 main"})
    output = writer.shell(upgrade)
    expect(f"the grants of the new version:\n{output}", "GRANT app TO pointsman WITH ADMIN OPTION" in output)
    until("the customer to commit", lambda: accepts_commits(lab))
    time.sleep(HARMLESS_PAUSE)

    with uninterrupted(lab, "the upgrade of the standby"):
        site.shell(procedure(lab, "automation on"))
        until_reported(lab, "pointsman status", "another system identifier")
        until("a question instead of a failover", lambda: predictions(lab, "failover") == {"asks"}, interval=5)

        standby.shell(procedure(lab, "pg_createcluster --port"))
        until_complete(lab)
        until_ready(lab)


def address_of(name: str) -> str:
    with network.inside(OFFICE):
        return resolve(name)


def second_database(lab: Lab, _: Random) -> None:
    writer, standby = lab.hosts[WRITER], lab.hosts[STANDBY]
    create = f"pg_createcluster 15 crm --port {SECOND_PORT} -o shared_buffers=16MB"
    writer.shell(f"{create} -o listen_addresses='*' -o wal_log_hints=on; systemctl start postgresql@15-crm")
    writer.shell(f"{PSQL} -p {SECOND_PORT}", stdin="CREATE ROLE crm LOGIN; CREATE DATABASE crm OWNER crm")
    standby.shell(f"{create}; systemctl start postgresql@15-crm")

    with uninterrupted(lab, "the addition of a database"):
        eu, us = WEB_SERVERS
        names = {it.domain_name: lab.system.host_name(it) for it in lab.system.servers}
        described = manual.edited(
            procedure(lab, "clusters:"), {"192.0.2.10": eu.address, "198.51.100.10": us.address} | names
        )
        lab.hosts[MONITOR].write(f"{WORKSPACE}/conf.d/crm.yaml", described)
        run_as_operator(lab, procedure(lab, "> crm-rejoin.yaml"))
        agents = textwrap.indent(manual.edited(procedure(lab, "crm-eu-west_1:"), names), "  ")
        edit(lab, "pointsman.yaml", {"\n  db-eu-west_1:": f"\n{agents}  db-eu-west_1:"})
        paste(lab, empty=(STANDBY,))
        until_ready(lab)

    with uninterrupted(lab, "the loss of the second database"):
        writer.shell("systemctl stop postgresql@15-crm")
        until("the second database to move", lambda: address_of("crm.gtm.example.com") == us.address, interval=2)
        streams = "SELECT status FROM pg_stat_wal_receiver"
        until("it to rejoin", lambda: "streaming" in writer.shell(f"{PSQL} -p {SECOND_PORT}", stdin=streams), 180, 3)
        until_protected(lab)
        lab.sites[0].shell("pointsman switchover crm --to eu-west --reason test")
        until_ready(lab)


def passwords_changed(lab: Lab, _: Random) -> None:
    """Needs an earlier move, after which the standby replicates as the user of the rejoin."""
    known = secret(lab, "rejoin.password")

    with uninterrupted(lab, "the change of the passwords"):
        for step in ["> db.password.next", "mv db.password.next"]:
            run_as_operator(lab, block(lab, step))
            paste(lab)
            until_protected(lab)

        standby = lab.hosts[STANDBY]
        expect("the earlier password not to work", not logs_in(lab, standby, "pointsman_rejoin", known))
        standby.shell(f"systemctl restart {lab.server_unit}")
        until_protected(lab)


def renumber(lab: Lab, host: Host, number: int) -> None:
    """The suite's own clients keep using the earlier address. Pointsman's other hosts no longer reach it."""
    old, new = host.node.address, host.node.place.address(number)
    network.ip(f"route add {new}/32 dev {host.node.name}")
    network.ip(
        f"address add {new}/32 dev eth0", f"route replace default via {ROUTER} dev eth0 onlink src {new}", at=host.node
    )
    others = [it.node.address for it in [*lab.sites, *lab.system.server_hosts] if it is not host]
    ABANDONED.enter_context(network.cut(old, *others, *lab.renumbered))
    lab.renumbered[new] = host.node

    example = {r"192\.0\.2\.21": re.escape(old), "192.0.2.22": new}
    run_as_operator(lab, manual.edited(procedure(lab, "*.yaml *.zone"), example))
    parent = lab.hosts[MONITOR]
    parent.shell(rf"sed -i 's/ {re.escape(old)}$/ {new}/' {infrastructure.PARENT_ZONE}; systemctl restart nsd")


def addresses_changed(lab: Lab, _: Random) -> None:
    """The standby's host gets another address. The site beside it is lost, and its successor has another one too."""
    with uninterrupted(lab, "the change of a database host's address"):
        renumber(lab, lab.hosts[STANDBY], 9)
        paste(lab)
        until_ready(lab)

    with uninterrupted(lab, "the change of a site's address"):
        site = next(it for it in lab.sites if it.node.place is STANDBY.place)
        site.replace()
        renumber(lab, site, 10)
        paste(lab)
        expect("three members that vote", voters(lab.sites[0]) == len(lab.sites))
        until_ready(lab)


def directory_recovered(lab: Lab, _: Random) -> None:
    workstation = lab.hosts[MONITOR]
    workstation.shell(f"mv {WORKSPACE} /root/lost; install -d -o nobody {WORKSPACE}")

    def fetch(printed: str) -> None:
        host = lab.hosts[target_of(lab, printed)]
        shutil.copy(host.path(SAVED_BUNDLE), workstation.path(f"{WORKSPACE}/{printed.split()[-1]}"))
        workstation.shell(f"chown -R nobody {WORKSPACE}")

    with uninterrupted(lab, "the recovery of the directory"):
        make, first = block(lab, "hosts/recovered").replace("192.0.2.53", lab.sites[0].node.address).splitlines()
        run_as_operator(lab, make)
        fetch(first)
        recover = block(lab, "--recover")
        for line in as_operator(lab, f"{recover} 2>&1 || true").splitlines():
            if SAVED_BUNDLE in line:
                fetch(line)

        # An operator who skips the first round must not cut a host off.
        commands = json.loads(as_operator(lab, f"{recover} -o json"))["commands"]
        refusal = over_ssh_refused(lab, next(it for it in commands if "step-2" in it))
        expect(f"a premature step to be refused: {refusal}", "Nothing was changed" in refusal)

        # The paste is interrupted in its second round, and repeated.
        for command in commands[: len(commands) // 2]:
            over_ssh(lab, command)
        paste(lab)
        until_ready(lab)

    site = lab.sites[0].node.address
    as_earlier = "--cacert etcd-ca.pem --cert /root/lost/etcd-client.pem --key /root/lost/etcd-client.key"
    as_present = as_earlier.replace("/root/lost/", "")
    read = f"cd {WORKSPACE}; etcdctl --endpoints https://{site}:2479 get --keys-only /pointsman/head"
    expect("the new login to work", workstation.shell(f"{read} {as_present}"))
    expect("the lost login not to work", not workstation.shell(f"{read} {as_earlier}", check=False))


def take_name_back(lab: Lab) -> None:
    """The resolver is restarted instead of waiting for the TTL of the delegation."""
    parent = lab.hosts[MONITOR]
    parent.shell(f"systemctl stop prometheus; sed -i /gtm/d {infrastructure.PARENT_ZONE}")
    infrastructure.delegate(lab, f"{SERVICE_NAME}. A {WEB_SERVERS[0].address}")
    lab.hosts[RESOLVER].shell("systemctl restart unbound")


@contextmanager
def removed(lab: Lab) -> Iterator[None]:
    """Needs an earlier move, after which the standby replicates as the user of the rejoin."""
    writer, standby = lab.hosts[WRITER], lab.hosts[STANDBY]
    with uninterrupted(lab, "the removal"):
        take_name_back(lab)
        hosts = dict.fromkeys([writer, standby, *lab.sites])
        outputs = {host: host.shell("pointsman uninstall --yes") for host in hosts}
        for warning in ["only name server", "WARNING: no other name server"]:
            expect(f"one host to say `{warning}`", sum(warning in it for it in outputs.values()) == 1)

        drops = re.findall(r"^ *(?:DROP|ALTER SYSTEM|SELECT) [^;]*;", outputs[writer], re.MULTILINE)
        is_postgresql = isinstance(lab.system, Postgresql)
        client = PSQL if is_postgresql else "mariadb -N"
        writer.shell(client, stdin="\n".join(drops))
        users = "rolname FROM pg_roles WHERE rolname" if is_postgresql else "user FROM mysql.user WHERE user"
        left = writer.shell(client, stdin=f"SELECT DISTINCT {users} LIKE 'pointsman%'").split()
        expect(f"only the user of the standby to be left, and not {left}", left == ["pointsman_rejoin"])

        for host in hosts:
            host.shell(f"rm -r {DIRECTORY} /var/lib/pointsman*")

    for host in [writer, standby]:
        host.shell(f"systemctl restart {lab.server_unit}")
    until("the primary to accept commits", lambda: accepts_commits(lab))
    until("the standby to replicate", lambda: lab.system.role(STANDBY).upstream)
    yield
