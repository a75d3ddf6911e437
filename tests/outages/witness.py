"""What a witness may do in etcd, and how another site manages its member. The customer keeps committing."""

import logging
import random
from collections.abc import Iterator
from contextlib import contextmanager

from bundles import ETCD, block, voters, write_bundles
from commands import expect, until
from guards import until_guarded
from hosts import Host
from infrastructure import etcdctl
from installation import DIRECTORY, WORKSPACE, over_ssh, until_complete, with_bundle
from lab import Lab
from layouts import MONITOR
from servers import server_process

STATE = "/var/lib/pointsman-install"
SECRET_FILES = ("*.password", "*.token", "*.secret", "*.key")


def install_at_site(lab: Lab) -> None:
    """The command that the witness asks for."""
    lab.sites[0].shell(block(lab, "install --yes\n"))
    until_complete(lab)


def private_keys(host: Host) -> set[str]:
    files = [it for directory in [DIRECTORY, STATE] for it in host.path(directory).rglob("*.key")]
    return {it.read_text() for it in files}


def limit_login(lab: Lab) -> None:
    site, *_, witness = lab.sites
    member = etcdctl(site, "member list").split(",")[0]
    denied = [
        f"member remove {member}",
        "member add other --learner --peer-urls https://192.0.2.250:2480",
        "user list",
        "snapshot save /root/snapshot",
        "put /pointsman/leader x",
        "del /pointsman/head",
        f"del /pointsman/sites/{site.node.name}",
        "put /pointsman/state/automation x",
        "del --prefix /pointsman/guards/",
        "del --prefix /pointsman/writers/",
        f"put /pointsman-install/members/{site.node.name} x",
    ]
    for arguments in denied:
        expect(
            f"etcd to deny the witness `{arguments}`", "permission denied" in etcdctl(witness, f"{arguments} 2>&1 || :")
        )

    # An order passes through etcd to the leader, and so does its answer.
    witness.shell("pointsman automation off --expires 1m --reason test; pointsman automation on --reason test")
    until("the order's keys to be deleted", lambda: not etcdctl(site, "get --prefix /pointsman/answers/").strip())


def take_root_away(lab: Lab) -> None:
    """Begins with the bundles of an earlier release, on hosts that have the present program."""
    witness = lab.sites[-1]
    name = witness.node.name
    powerful = {witness.read(f"{DIRECTORY}/{it}.key") for it in ["etcd/administrator", "etcd-client"]}

    commands = write_bundles(lab)
    refusal = with_bundle(lab, witness, f"hosts/{name}.tar", "pointsman install --yes - 2>&1", check=False)
    expect(f"the witness to keep its login until etcd knows the new one: {refusal}", "Nothing was changed" in refusal)

    for command in commands.values():
        over_ssh(lab, command)
    until_complete(lab)
    expect("no copy of the earlier keys", not powerful & private_keys(witness))
    etcdctl(witness, "endpoint health")


def replace_host(lab: Lab) -> None:
    site, *_, witness = lab.sites
    witness.shell(f"systemctl disable --now {ETCD}; rm -r /var/lib/{ETCD} {STATE}")
    report = over_ssh(lab, write_bundles(lab)[witness.node.name])
    expect(f"the witness to name the next command: {report}", "pointsman install" in "".join(report["notes"]))

    def is_reported() -> bool:
        return "no member to spare" in site.shell("pointsman workflow ready 2>&1; pointsman status", check=False)

    until("the site to report the missing member", is_reported)
    install_at_site(lab)
    expect("three members that vote", voters(site) == len(lab.sites))
    etcdctl(witness, "endpoint health")


def leave_and_return(lab: Lab) -> None:
    site, *_, witness = lab.sites
    witness.shell("pointsman uninstall --yes")
    install_at_site(lab)
    expect("the member to be removed", witness.node.name not in etcdctl(site, "member list"))

    # This time the site comes first, and waits for the witness.
    site.shell("pointsman install --yes")
    over_ssh(lab, write_bundles(lab)[witness.node.name])
    until_complete(lab)
    expect("three members that vote", voters(site) == len(lab.sites))
    expect("no request to be left", not etcdctl(site, "get --prefix /pointsman-install/members/").strip())


def search_for_secrets(lab: Lab, _: random.Random) -> None:
    """A snapshot has every value of the last hour, including the journals of a promotion and a rejoin."""
    site = lab.sites[0]
    etcdctl(site, "snapshot save /root/snapshot")
    snapshot = site.path("/root/snapshot").read_bytes()
    expect("the journal in the snapshot", b"/pointsman/journal/" in snapshot)

    directory = lab.hosts[MONITOR].path(WORKSPACE)
    files = [it for pattern in SECRET_FILES for it in directory.rglob(pattern) if it.name != "admin.password"]
    expect("the installation's secrets", {"db.password", "console.token"} <= {it.name for it in files})
    for file in files:
        secret = max(file.read_bytes().splitlines(), key=len)
        expect(f"etcd not to have {file.name}", secret not in snapshot)


@contextmanager
def replaced(lab: Lab) -> Iterator[None]:
    before = server_process(lab)
    for step in [limit_login, replace_host, leave_and_return]:
        logging.info("witness: %s", step.__name__)
        step(lab)
        lab.until_calm()
        until_guarded(lab)
    expect("the writer to keep running", server_process(lab) == before)
    yield
