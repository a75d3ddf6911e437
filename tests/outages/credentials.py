"""Faults of the credentials that the sites' checks and the guards use."""

import random
import ssl
import time
from collections.abc import Iterator
from contextlib import contextmanager

import manual
from application import WEB_PORT
from commands import until
from guards import GUARD, keys_in_etcd, until_guarded
from installation import CONFIGURATION, DIRECTORY, WORKSPACE
from lab import Lab
from layouts import MONITOR, WEB_SERVERS, WRITER
from postgresql import PSQL
from protocols import serve_http

TLS_PORT = 8443
# Lets the handshake succeed with an expired certificate. The module `ssl` has no name for this flag of OpenSSL.
X509_V_FLAG_NO_CHECK_TIME = 0x200000
# A check that has never passed starts no failover, which would hide a wrong reaction.
FIRST_PASS_TIME = 15
MEMBER_FILES = f"{DIRECTORY}/etcd/server"
# Signs the request on the standard input, with 75 s left. Only `openssl ca` takes a time of day.
SIGN_BRIEFLY = f"""
    cd $(mktemp -d); cat >request.pem; touch index; echo 01 >serial
    printf '%s\\n' [ca] database=index serial=serial copy_extensions=copy policy=any [any] commonName=supplied >conf
    openssl ca -batch -notext -config conf -name ca -md sha256 -outdir . -in request.pem \\
        -cert {WORKSPACE}/authority/etcd-ca.pem -keyfile {WORKSPACE}/authority/etcd-ca.key \\
        -startdate 200101000000Z -enddate $(date --utc --date='75 seconds' +%y%m%d%H%M%SZ)
    """


@contextmanager
def password_rotated(lab: Lab) -> Iterator[None]:
    """The sites keep the old password."""

    def set_password(role: str, password: str) -> None:
        lab.hosts[WRITER].shell(PSQL, stdin=f"ALTER ROLE {role} PASSWORD '{password}'")

    files = {"pointsman": "db.password", "pointsman_monitor": "monitor.password"}
    for role in files:
        set_password(role, "rotated")
    yield
    for role, file in files.items():
        set_password(role, lab.sites[0].read(f"{DIRECTORY}/{file}").strip())


def issue_client_certificate(lab: Lab, days: int) -> None:
    (site,) = lab.sites
    site.shell(
        f"cd {DIRECTORY}; openssl req -new -key web.key -subj /CN=site -addext extendedKeyUsage=clientAuth |\n"
        f"openssl x509 -req -copy_extensions copy -CA web.pem -CAkey web.key -days {days} -out new.pem\n"
        "mv new.pem client.pem"
    )


@contextmanager
def client_certificate_required(lab: Lab) -> Iterator[None]:
    """Moves the check of the writer's region to a port with TLS. The server is its own CA, and shares its key."""
    (site,) = lab.sites
    server = next(node for node in WEB_SERVERS if node.place is WRITER.place)
    certificate, key = f"{DIRECTORY}/web.pem", f"{DIRECTORY}/web.key"
    site.shell(
        f"openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -keyout {key} -out {certificate} "
        f"-subj /CN=web -addext subjectAltName=DNS:shop.example.com; chgrp pointsman {key}; chmod 640 {key}"
    )
    issue_client_certificate(lab, days=30)
    tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=site.path(certificate))
    tls.load_cert_chain(site.path(certificate), site.path(key))
    tls.verify_mode = ssl.CERT_REQUIRED
    # Strict verification refuses a CA without the extension keyUsage.
    tls.verify_flags &= ~ssl.VERIFY_X509_STRICT
    tls.verify_flags |= X509_V_FLAG_NO_CHECK_TIME
    serve_http(server, TLS_PORT, lambda _path, _body, _client: True, tls)

    def target(scheme: str, port: int) -> str:
        return f'url: "{scheme}://shop.example.com:{port}/healthz", connect: "{server.address}:{port}"'

    check = f"{target('https', TLS_PORT)}, ca: web.pem, cert: client.pem, key: web.key"
    site.write(CONFIGURATION, manual.edited(site.read(CONFIGURATION), {target("http", WEB_PORT): check}))
    site.shell("pointsman reload")
    time.sleep(FIRST_PASS_TIME)
    lab.until_calm()
    yield


@contextmanager
def client_certificate_expired(lab: Lab) -> Iterator[None]:
    """Needs `client_certificate_required`."""
    issue_client_certificate(lab, days=0)
    yield
    issue_client_certificate(lab, days=30)


def members_renewed_late(lab: Lab, _: random.Random) -> None:
    """The guard must stand down before the certificates of etcd's members expire, and vouch after their renewal."""
    valid = {site: site.read(f"{MEMBER_FILES}.pem") for site in lab.sites}
    for site in lab.sites:
        name = f"-subj /CN=member -addext subjectAltName=IP:{site.node.address}"
        request = site.shell(f"openssl req -new -key {MEMBER_FILES}.key {name}")
        site.shell(f"cat >{MEMBER_FILES}.pem", stdin=lab.hosts[MONITOR].shell(SIGN_BRIEFLY, stdin=request))

    # The guard has seen the earlier certificates, and would not ask again for ten minutes.
    lab.hosts[WRITER].shell(f"systemctl restart {GUARD}")
    until_guarded(lab)
    until("the guard to stand down", lambda: "stood-down" in keys_in_etcd(lab), seconds=60, interval=2)

    for site, certificate in valid.items():
        site.shell(f"cat >{MEMBER_FILES}.pem", stdin=certificate)
    until_guarded(lab)
