"""Tries what docs/operations/security.md says that a host cannot do, with the files of its installed bundle."""

import json
import logging
import re
from collections.abc import Iterator
from contextlib import contextmanager

import manual
from bundles import block, write_bundles
from commands import expect
from hosts import Host
from installation import DIRECTORY, WORKSPACE, as_operator, edit, over_ssh, target_of, until_complete
from lab import Lab
from layouts import MONITOR, STANDBY, WRITER, Node
from maintenance import until_protected
from mariadb import Mariadb
from postgresql import Postgresql
from upgrades import PRESENT_PACKAGE
from witness import limit_login, take_root_away

AGENT_PORT = 8055
# What no login of a witness may run, and the words with which the server refuses it.
POSTGRESQL_REFUSES = {
    "SELECT * FROM orders": "permission denied",
    "DELETE FROM orders": "permission denied",
    "GRANT app TO pointsman_heartbeat": "admin option",
    "ALTER ROLE app NOLOGIN": "permission denied",
    "SET ROLE pointsman": "permission denied",
    "SELECT pg_promote()": "permission denied",
    "SHOW primary_conninfo": "must be superuser",
    "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'app'": "must be a member",
    "CREATE TABLE pointsman.fence_of_witness ()": "permission denied",
}
MARIADB_REFUSES = dict.fromkeys(
    [
        "SELECT * FROM shop.orders",
        "DELETE FROM shop.orders",
        "GRANT SELECT ON shop.* TO CURRENT_USER",
        "SET GLOBAL read_only = ON",
        "STOP REPLICA",
        "CREATE TABLE pointsman.fence_of_witness (id INT)",
    ],
    "denied",
)
REDIS_REFUSES = dict.fromkeys(
    ["SMEMBERS orders", "DEL orders", "REPLICAOF NO ONE", "CONFIG GET masterauth", "CLIENT KILL TYPE normal", "SYNC"],
    "NOPERM",
)


def as_user(lab: Lab, host: Host, user: str, password: str, statement: str) -> str:
    """What the writer answers. The statement is the standard input."""
    address = WRITER.address
    if isinstance(lab.system, Postgresql):
        client = f"PGPASSWORD={password} psql -At -h {address} -U {user} -d postgres"
    elif isinstance(lab.system, Mariadb):
        client = f"MYSQL_PWD={password} mariadb -N -h {address} -u {user}"
    else:
        client = f"REDISCLI_AUTH={password} redis-cli -h {address} --user {user}"
    return host.shell(f"timeout 20 env {client} 2>&1", stdin=f"{statement}\n", check=False)


def logs_in(lab: Lab, host: Host, user: str, password: str) -> bool:
    if isinstance(lab.system, Postgresql | Mariadb):
        return as_user(lab, host, user, password, "SELECT 6 * 7").strip() == "42"
    answer = as_user(lab, host, user, password, "INFO server")
    return "redis_version" in answer


def secret(lab: Lab, name: str) -> str:
    return lab.hosts[MONITOR].read(f"{WORKSPACE}/{name}").strip()


def has_secret(lab: Lab, host: Host, name: str) -> bool:
    """Whether any file that `install` has written contains a secret of the operator's directory."""
    longest_line = max(secret(lab, name).splitlines(), key=len)
    search = f"grep --recursive --files-with-matches --fixed-strings --file=- {DIRECTORY} /var/lib/pointsman-install"
    return bool(host.shell(search, stdin=longest_line, check=False).strip())


def secrets_matching(lab: Lab, patterns: str) -> list[str]:
    return lab.hosts[MONITOR].shell(f"cd {WORKSPACE}; ls {patterns} 2>/dev/null", check=False).split()


def expect_to_lack(lab: Lab, host: Host, patterns: str) -> None:
    names = secrets_matching(lab, patterns)
    expect(f"secrets that match {patterns}", names)
    for name in names:
        expect(f"{host.node.name} to lack {name}", not has_secret(lab, host, name))


def witness_of(lab: Lab) -> Host:
    return next(it for it in lab.sites if it.node == lab.layout.witness)


def limit_witness(lab: Lab) -> None:
    witness = witness_of(lab)
    expect_to_lack(lab, witness, "db.password rejoin.password sentinel.password on-call.secret *.token authority/*.key")

    if isinstance(lab.system, Postgresql):
        refused = POSTGRESQL_REFUSES
    else:
        refused = MARIADB_REFUSES if isinstance(lab.system, Mariadb) else REDIS_REFUSES

    for name in secrets_matching(lab, "monitor.password heartbeat.password"):
        user = f"pointsman_{name.removesuffix('.password')}"
        password = witness.read(f"{DIRECTORY}/{name}").strip()
        expect(f"{user} to log in from the witness", logs_in(lab, witness, user, password))
        expect(f"the password of {user} to suit no other user", not logs_in(lab, witness, "pointsman", password))
        for statement, refusal in refused.items():
            answer = as_user(lab, witness, user, password, statement)
            expect(f"the server to refuse {user} `{statement}`, and not to say: {answer}", refusal in answer)


def limit_database_host(lab: Lab) -> None:
    host = lab.hosts[WRITER]
    expect("the search to find a secret that the host has", has_secret(lab, host, "db.password"))
    expect_to_lack(lab, host, f"on-call.secret console.token authority/*.key agent-db-{STANDBY.place.value}*.token")

    (token,) = secrets_matching(lab, f"agent-db-{WRITER.place.value}*.token")
    headers = f"Host: agent\r\nAuthorization: Bearer {secret(lab, token)}\r\nConnection: close\r\nContent-Length: 0"

    def is_refused(server: Node) -> bool:
        client = f"timeout 20 openssl s_client -quiet {server.address}:{AGENT_PORT} 2>/dev/null"
        answer = host.shell(client, stdin=f"POST /v1/calls HTTP/1.1\r\n{headers}\r\n\r\n", check=False)
        expect(f"the agent on {server.name} to answer", answer.startswith("HTTP/1.1"))
        return answer.startswith("HTTP/1.1 401")

    expect("only its own agent to accept this host's token", is_refused(STANDBY) and not is_refused(WRITER))


def limit_site(lab: Lab) -> None:
    expect_to_lack(lab, lab.sites[0], "console.token authority/*.key")


@contextmanager
def tried(lab: Lab) -> Iterator[None]:
    for step in [limit_witness, limit_database_host, limit_site]:
        logging.info("powers: %s", step.__name__)
        step(lab)
    yield


def share_one_password(workstation: Host, directory: str) -> None:
    """Gives the directory the logins that release 0.3.1 has written."""
    workstation.shell(
        f"cd {directory}; rm -f monitor.password heartbeat.password\n"
        "sed -i '/^ *monitor:/d; s/heartbeat.password/db.password/' pointsman.yaml"
    )


def obstacles(lab: Lab) -> list[str]:
    """PostgreSQL must have none. MariaDB has one until its first restart."""
    report = lab.leader().shell("pointsman workflow ready", check=isinstance(lab.system, Postgresql))
    expect(f"a test of readiness:\n{report}", "tested" in report)
    return [it.partition(" obstacle ")[2] for it in report.splitlines() if " obstacle " in it]


def install_primary_last(lab: Lab, with_sites: bool = True) -> None:
    """The least convenient order. After each host, the sites must still inspect the database, and be ready."""
    before = obstacles(lab)
    commands = {target_of(lab, it): it for it in write_bundles(lab).values()}
    for node in sorted(commands, key=lambda it: it == WRITER):
        if not with_sites and node in lab.layout.sites:
            continue
        over_ssh(lab, commands[node])
        until_complete(lab)
        for site in lab.sites:
            probed = site.shell(f"pointsman probe {WRITER.place.value} 2>&1", check=False)
            expect(f"{site.node.name} to log in after the bundle of {node.name}:\n{probed}", "is the primary" in probed)
        after = obstacles(lab)
        expect(f"no new obstacle after the bundle of {node.name}: {after}", after == before)


def is_warned(lab: Lab) -> bool:
    report = json.loads(lab.sites[0].shell("pointsman doctor --skip workflows -o json", check=False))
    return any(finding["kind"] == "shared_password" for area in report["areas"] for finding in area["findings"])


@contextmanager
def divided(lab: Lab) -> Iterator[None]:
    """The sections of docs/how-to/manage-hosts.md on users and passwords. Needs `share_one_password`."""
    known = secret(lab, "db.password")
    has_heartbeat = isinstance(lab.system, Postgresql | Mariadb)
    expect("`doctor` to warn of the shared password", is_warned(lab))

    def follow(containing: str) -> None:
        lines = block(lab, containing).splitlines()
        script = "\n".join(it for it in lines if has_heartbeat or not re.search("heartbeat|rejoin", it))
        lab.hosts[MONITOR].write(f"{WORKSPACE}/steps.sh", script)
        as_operator(lab, "sh -e steps.sh")

    follow("cp db.password")
    install_primary_last(lab, with_sites=False)

    follow("> db.password.next")
    monitor, heartbeat = manual.code_block(lab.hosts[MONITOR], "manage-hosts", "monitor: {").strip().splitlines()
    changes = {"      hold_connection:": f"      {monitor.strip()}\n      hold_connection:"}
    if has_heartbeat:
        changes[heartbeat.strip().replace("heartbeat.password", "db.password")] = heartbeat.strip()
    edit(lab, "pointsman.yaml", changes)
    install_primary_last(lab)

    follow("mv db.password.next")
    install_primary_last(lab)

    for user in ["pointsman", "pointsman_heartbeat", "pointsman_monitor"]:
        expect(f"the earlier password not to suit {user}", not logs_in(lab, witness_of(lab), user, known))
    expect("`doctor` to be content", not is_warned(lab))
    limit_witness(lab)
    until_protected(lab)
    yield


@contextmanager
def divided_after_upgrade(lab: Lab) -> Iterator[None]:
    """Begins with the directory and the hosts of an earlier release."""
    lab.hosts[MONITOR].shell(f"dpkg --install {PRESENT_PACKAGE}")
    for host in [*lab.sites, *lab.system.server_hosts]:
        host.shell(f"dpkg --install {PRESENT_PACKAGE}")
        host.shell(block(lab, "install --yes\n"))
        until_complete(lab)
    until_protected(lab)

    take_root_away(lab)
    limit_login(lab)
    with divided(lab):
        yield
