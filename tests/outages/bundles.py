"""The procedures of docs/how-to/manage-hosts.md, and what `install` refuses. The customer keeps committing."""

import json
import logging
import shutil
from collections.abc import Iterator
from contextlib import contextmanager

import manual
import network
from commands import expect, until
from guards import GUARD, until_guarded
from hosts import Host
from infrastructure import etcdctl
from installation import (
    CONFIGURATION,
    DIRECTORY,
    UNITS,
    WORKSPACE,
    as_operator,
    edit,
    over_ssh,
    until_complete,
    with_bundle,
)
from lab import Lab, Metrics
from layouts import MONITOR, STANDBY, WRITER, Node, Place
from postgresql import ACCESS_FILE, POSTGRESQL_UNIT
from servers import server_process

PAGE = "manage-hosts"
NEW_SITE = Node("dxb1", Place.DUBAI, 3)
ETCD = "pointsman-etcd"
ETCD_PORTS = 2
RECORD = "/var/lib/pointsman-install/record.json"
FORGET = f"pointsman guard db {WRITER.place.value} --forget"
# The program still runs with one more byte, and counts as another one.
CHANGE_ETCD = "echo >>/usr/bin/pointsman-etcd"


def block(lab: Lab, containing: str) -> str:
    return manual.code_block(lab.hosts[MONITOR], PAGE, containing).strip().removeprefix("sudo ")


def write_bundles(lab: Lab, command: str = "pointsman bundle") -> dict[str, str]:
    """The printed command for each bundle."""
    bundles = json.loads(as_operator(lab, f"{command} -o json"))["bundles"]
    return {it["name"]: it["command"] for it in bundles}


def processes(hosts: list[Host], *units: str) -> list[str]:
    return [host.shell(f"systemctl show --value --property=MainPID {' '.join(units)}") for host in hosts]


def mode_of(site: Host) -> str:
    return str(json.loads(site.shell("pointsman status -o json || true"))["mode"])


def voters(site: Host) -> int:
    return sum(it.endswith("false") and ", started," in it for it in etcdctl(site, "member list").splitlines())


def add_site(lab: Lab) -> None:
    """The site also gets an etcd member, which makes the other sites hand over to a new process."""
    site = lab.hosts[NEW_SITE]
    for name, text in [("pointsman.yaml", "dxb1: {"), ("hosts.yaml", "dxb1: [")]:
        entry = manual.edited(block(lab, text), {"203.0.113.99": NEW_SITE.address}).splitlines()[-1]
        edit(lab, name, {"\nsites:\n": f"\nsites:\n{entry}\n"})
    edit(lab, "pointsman.yaml", {"endpoints: [": f'endpoints: ["https://{NEW_SITE.address}:2479", '})
    commands = write_bundles(lab)

    if lab.guards:
        # This guard cannot be installed again before the new site runs, and must still let its server start.
        over_ssh(lab, commands.pop(STANDBY.name))
        standby = lab.hosts[STANDBY]
        standby.shell("systemctl stop pointsman-install")
        standby.shell(f"systemctl restart {GUARD}; systemctl restart {POSTGRESQL_UNIT}")

        over_ssh(lab, commands.pop(NEW_SITE.name))
        expect("the new site to observe while a guard does not ask it", mode_of(site) == "observe")
        standby.shell("systemctl start pointsman-install")

    for command in commands.values():
        over_ssh(lab, command)
    until_complete(lab)
    expect("the new site to act", mode_of(site) == "act")
    expect("four members that vote", voters(site) == len(lab.sites) + 1)
    lab.sites.append(site)


def renew_certificates(lab: Lab) -> None:
    hosts = [*lab.sites, *lab.system.server_hosts]
    units = ("pointsman", ETCD, GUARD, "pointsman-agent-db-eu-west_1")
    site = lab.sites[0]

    def served(port: int) -> str:
        hello = f"openssl s_client {site.node.address}:{port} </dev/null 2>/dev/null || true"
        return site.shell(f"({hello}) | openssl x509 -noout -serial")

    before, serials = processes(hosts, *units), {port: served(port) for port in [8443, 2479, 2480]}
    for command in write_bundles(lab, block(lab, "--renew")).values():
        over_ssh(lab, command)
    until("the new certificates", lambda: all(served(port) != serial for port, serial in serials.items()))
    expect("no service to restart for a renewal", processes(hosts, *units) == before)


def upgrade_hosts(lab: Lab) -> None:
    """A copy is another file, and so counts as another program."""
    for host in [*lab.sites, *lab.system.server_hosts]:
        host.shell(f"cp /usr/bin/pointsman /usr/bin/pointsman.new; mv /usr/bin/pointsman{{.new,}}; {CHANGE_ETCD}")
        host.shell(block(lab, "install --yes\n"))
        until_complete(lab)
        outdated = host.shell("ls -l /proc/[0-9]*/exe 2>/dev/null | grep deleted || true")
        expect(f"no earlier program to run on {host.node.name}: {outdated}", not outdated)

    # The new process of a site has read all expiries.
    series = Metrics(lab.sites[0]).positive("certificate_expiry_timestamp_seconds")
    kinds = sorted(it["holder"].split()[0] for it in series)
    guards = ["guard", "guard"] if lab.guards else []
    expected = ["CA", "CA", "agent", "agent", *(["etcd"] * len(lab.sites)), *guards, "site"]
    expect(f"the expiries of all hosts, not {kinds}", kinds == expected)


def retire_site(lab: Lab) -> None:
    site = lab.sites.pop()
    site.shell(f"{block(lab, 'uninstall')} --yes")
    expect("the data to stay", site.path("/var/lib/pointsman-etcd").exists())
    for name in ["pointsman.yaml", "hosts.yaml"]:
        lines = lab.hosts[MONITOR].read(f"{WORKSPACE}/{name}").splitlines(keepends=True)
        edit(lab, name, {next(it for it in lines if it.startswith(f"  {NEW_SITE.name}:")): ""})
    edit(lab, "pointsman.yaml", {f'"https://{NEW_SITE.address}:2479", ': ""})
    for command in write_bundles(lab).values():
        over_ssh(lab, command)
    expect("three members that vote", voters(lab.sites[0]) == len(lab.sites))


@contextmanager
def hosts_maintained(lab: Lab) -> Iterator[None]:
    before = server_process(lab)
    for step in [add_site, renew_certificates, upgrade_hosts, retire_site]:
        logging.info("maintenance: %s", step.__name__)
        step(lab)
        until_complete(lab)
        lab.until_calm()
        until_guarded(lab)
    expect("the writer to keep running", server_process(lab) == before)
    yield


def files_of(host: Host) -> str:
    return host.shell(f"find {DIRECTORY} /etc/systemd/system /etc/postgresql -type f | sort | xargs sha256sum")


def expect_no_change(lab: Lab, host: Host, bundle: str, options: str, message: str) -> None:
    before = files_of(host)
    output = with_bundle(lab, host, bundle, f"pointsman install {options} - 2>&1", check=False)
    expect(f"`install {options}` of {bundle} to say `{message}`:\n{output}", message in output)
    expect(f"no change after `{message}`", files_of(host) == before)


def refuse_bundles(lab: Lab) -> None:
    site, workstation = lab.sites[0], lab.hosts[MONITOR]
    own = f"hosts/{site.node.name}.tar"
    archive = workstation.path(f"{WORKSPACE}/{own}").read_bytes()
    workstation.path(f"{WORKSPACE}/damaged.tar").write_bytes(archive.replace(b"mode: act", b"mode: ACT"))
    workstation.path(f"{WORKSPACE}/earlier.tar").write_bytes(archive)

    expect_no_change(lab, site, own, "", "Nothing needs to change")
    expect_no_change(lab, lab.hosts[WRITER], "hosts/db1.tar", "", "Nothing needs to change")
    expect_no_change(lab, site, "damaged.tar", "--yes", "damaged")
    expect_no_change(lab, site, "hosts/db1.tar", "--yes", "this is the bundle of db1")
    expect_no_change(lab, workstation, own, "--yes", "does not have its address")
    workstation.write("/usr/local/bin/old-etcd", "#!/bin/sh\necho 'etcd Version: 3.4.23'\n")
    workstation.shell("chmod +x /usr/local/bin/old-etcd")
    too_old = f"--yes --host {site.node.name} --etcd-program /usr/local/bin/old-etcd"
    if lab.guards:
        expect_no_change(lab, workstation, own, too_old, "guards need 3.4.31")
    site.write("/usr/local/bin/new-etcd", "#!/bin/sh\necho 'etcd Version: 3.7.1'\n")
    site.shell("chmod +x /usr/local/bin/new-etcd")
    expect_no_change(lab, site, own, "--yes --etcd-program /usr/local/bin/new-etcd", "does not support that step")

    listeners = site.shell("ss --no-header --listening --tcp --numeric 'sport = 2479 or sport = 2480'")
    expect(f"etcd to listen only on the site's address: {listeners}", listeners.count(site.node.address) == ETCD_PORTS)

    edit(lab, "pointsman.yaml", {"version: 1\n": "version: 1\n# from the operator\n"})
    write_bundles(lab)
    expect_no_change(lab, site, own, "", "add --yes")
    expect_no_change(lab, site, own, "--dry-run", "write pointsman.yaml")
    site.append(CONFIGURATION, "# from the host\n")
    expect_no_change(lab, site, own, "--yes", "--replace-edits")
    with_bundle(lab, site, own, "pointsman install --yes --replace-edits -")
    site.shell("grep -r 'from the host' /var/lib/pointsman-install/replaced")
    expect_no_change(lab, site, "earlier.tar", "--yes", "before the installed one")

    site.shell(f"cd {DIRECTORY}; mv rejoin.yaml /root; ln -s /root/rejoin.yaml .")
    expect_no_change(lab, site, own, "--yes", "symbolic link")
    site.shell(f"mv /root/rejoin.yaml {DIRECTORY}")

    # A new listener needs a new process, which must not hide that the reload guard has refused the files.
    hazard, listener = {"strict: true": "strict: false"}, {'"0.0.0.0:8056"': '"0.0.0.0:8057"'}
    edit(lab, "pointsman.yaml", hazard | listener)
    write_bundles(lab)
    expect_no_change(lab, site, own, "--yes", "were restored")

    edit(lab, "pointsman.yaml", {new: old for old, new in listener.items()})
    write_bundles(lab)
    expect_no_change(lab, site, own, "--yes", "install BUNDLE --accept")
    refusal = with_bundle(lab, site, own, "pointsman install --yes - 2>&1", check=False)
    accepted = refusal.partition("BUNDLE --accept ")[2].split()[0].strip("`.")
    for command in write_bundles(lab).values():
        over_ssh(lab, command, f"--accept {accepted}")


def widen_role_of_guard(lab: Lab) -> None:
    """Gives the writer's guard the role of an earlier release, and lets the first site forget that it has set it."""
    site, region = lab.sites[0], WRITER.place.value
    etcdctl(site, f"role grant-permission guard/db/{region} --prefix readwrite /pointsman/guards/db/{region}/")
    record = json.loads(site.read(RECORD))
    del record["parts"]["etcd roles"]
    site.write(RECORD, json.dumps(record))


def limit_secrets(lab: Lab) -> None:
    host = lab.hosts[WRITER]
    rules = host.read(ACCESS_FILE)
    expect("rules for single hosts", all(f" {it.node.address}/32 scram" in rules for it in lab.sites))
    expect("a copy of the earlier rules", list(host.path(ACCESS_FILE).parent.glob("pg_hba.conf.before-*")))

    # A guard can write its own region's keys, and neither those of the other region nor the sites' state.
    def as_guard(arguments: str) -> str:
        identity = (
            f"--cacert etcd-ca.pem --cert guard-db-{WRITER.place.value}.pem --key guard-db-{WRITER.place.value}.key"
        )
        endpoint = f"--endpoints https://{lab.sites[0].node.address}:2479"
        return host.shell(f"cd {DIRECTORY}; etcdctl {identity} {endpoint} {arguments} 2>&1", check=False)

    own, other = (f"/pointsman/guards/db/{it.place.value}" for it in [WRITER, STANDBY])
    widen_role_of_guard(lab)
    expect("a guard of an earlier bundle to lift its bar", as_guard(f"del {own}/barred").strip() == "0")
    host.shell(f"mv {DIRECTORY}/forget-* /root; {FORGET}; mv /root/forget-* {DIRECTORY}")
    lab.sites[0].shell("pointsman install --yes")

    expect("a guard to use its keys", as_guard(f"del {own}/lease/none").strip() == "0")
    of_sites = [f"del {own}/barred", f"put {own}/allowed x", f"del {own}/stand-down", f"del {other}/lease/none"]
    for arguments in [*of_sites, "del /pointsman/head", "get --prefix /pointsman/state/", "user list"]:
        expect(f"etcd to deny a guard `{arguments}`", "permission denied" in as_guard(arguments))

    refusal = host.shell(f"runuser -u postgres -- {FORGET} 2>&1", check=False)
    expect(f"only root to lift a bar: {refusal}", "as root" in refusal)
    host.shell(FORGET)
    until_guarded(lab)


def keep_quorum(lab: Lab) -> None:
    first, second, lost = lab.sites
    lost.shell(f"systemctl stop {ETCD}; rm -r /var/lib/{ETCD}/*")
    lab.until_calm()

    before = processes([second], ETCD)
    expect("a needed member to stay", "quorum" in first.shell("pointsman uninstall --yes 2>&1", check=False))
    second.shell(f"{CHANGE_ETCD}; pointsman install --yes")
    expect("a needed member to keep running", processes([second], ETCD) == before)

    lost.shell(f"systemctl start --no-block {ETCD}; sleep 5")
    expect("no second cluster", not list(lost.path(f"/var/lib/{ETCD}").glob("*/member/wal")))
    lost.shell("pointsman install --yes")
    until_complete(lab)
    expect("three members that vote", voters(first) == len(lab.sites))
    expect("the postponed restart", processes([second], ETCD) != before)


def replace_host_behind_firewall(lab: Lab) -> None:
    """The new host reaches no member at first, and so takes itself for a founder."""
    first, second, new = lab.sites
    with network.cut(new.node.address, first.node.address, second.node.address):
        new.shell(f"systemctl disable --now {ETCD}; rm -r /var/lib/{ETCD} /var/lib/pointsman-install")
        report = over_ssh(lab, write_bundles(lab)[new.node.name])
        expect("the host to found a cluster", "one of the first members" in "".join(report["changes"]))
    until_complete(lab)
    expect("the new member to serve", "true" not in etcdctl(new, "member list") and voters(new) == len(lab.sites))
    etcdctl(new, "endpoint health")


def recover_etcd(lab: Lab) -> None:
    """The member that still has its data is installed last."""
    *lost, last = lab.sites
    for site in lost:
        site.shell(f"systemctl stop {ETCD}; rm -r /var/lib/{ETCD}/*")
    if lab.guards:
        refusal = lost[0].shell("pointsman uninstall --yes 2>&1", check=False)
        expect(f"a site on which the writer depends to stay: {refusal}", "Repair etcd first" in refusal)
    expect("a hint", "Recover etcd" in lost[0].shell("pointsman install --yes"))

    lab.hosts[MONITOR].append(f"{WORKSPACE}/hosts.yaml", f"{block(lab, 'etcd_generation')}\n")
    commands = write_bundles(lab)
    for site in lab.sites:
        over_ssh(lab, commands[site.node.name])
    until_complete(lab)
    expect("three members that vote", voters(last) == len(lab.sites))
    if lab.guards:
        expect("the roles in the new etcd", "guard/db/" in etcdctl(last, "role list"))
    lab.until_calm()
    until_guarded(lab)


def remove_guards(lab: Lab) -> None:
    """A guard that lost its certificate would stop its writer."""
    edit(lab, "hosts.yaml", {"guards: true": "guards: false"})
    over_ssh(lab, write_bundles(lab)[WRITER.name])
    expect("the guard to be removed", not list(lab.hosts[WRITER].path(UNITS).glob(f"{GUARD}*")))

    edit(lab, "hosts.yaml", {"guards: false": "guards: true"})
    over_ssh(lab, write_bundles(lab)[WRITER.name])
    until_guarded(lab)


@contextmanager
def refused(lab: Lab) -> Iterator[None]:
    before = server_process(lab)
    steps = [refuse_bundles, keep_quorum, replace_host_behind_firewall, recover_etcd]
    for step in [limit_secrets, *steps, remove_guards] if lab.guards else steps:
        logging.info("refusals: %s", step.__name__)
        step(lab)
        lab.until_calm()

    logging.info("refusals: the standby is uninstalled, and installed again")
    standby = lab.hosts[STANDBY]
    standby.shell("pointsman uninstall --yes")
    left = standby.shell("find /etc/systemd/system -name 'pointsman-*'")
    expect(f"no unit to be left: {left}", not left and lab.system.is_replicating())
    over_ssh(lab, write_bundles(lab)[STANDBY.name])
    until_complete(lab)
    lab.until_calm()
    expect("the writer to keep running", server_process(lab) == before)
    yield


@contextmanager
def adopted(lab: Lab) -> Iterator[None]:
    workstation = lab.hosts[MONITOR]
    shutil.copytree(lab.sites[0].path(DIRECTORY), workstation.path(WORKSPACE))
    sites = "".join(f"  {it.node.name}: [{it.node.address}]\n" for it in lab.sites)
    inventory = manual.edited(block(lab, "installation:"), {"  fra1: [192.0.2.53]": sites})
    if not lab.guards:
        inventory = manual.edited(inventory, {"guards: true": "guards: false"})
    workstation.write(f"{WORKSPACE}/hosts.yaml", inventory)
    workstation.shell(f"chown -R nobody {WORKSPACE}")

    before = processes(lab.sites, "pointsman", "etcd"), server_process(lab)
    reports = {name: over_ssh(lab, command) for name, command in write_bundles(lab).items()}
    until_complete(lab)
    lab.until_calm()
    until_guarded(lab)
    expect(
        "no site and no server to restart", (processes(lab.sites, "pointsman", "etcd"), server_process(lab)) == before
    )
    expect("the pager's secret to be named", "on-call.secret" in "".join(reports[WRITER.name]["notes"]))
    yield
