"""The software bill of materials, in CycloneDX 1.5: the program's crates, etcd, and the image's Debian packages."""

import json
import re
import tomllib
from collections import defaultdict
from datetime import datetime
from urllib.parse import quote

from system import REPOSITORY, Architecture, Package, ReleaseError, run

Component = dict[str, object]

# The licences of the files that the image takes, by source package. Debian's own notices are not all machine-readable.
DEBIAN_LICENCES = {
    r"glibc|cross-toolchain-base": "LGPL-2.1-or-later",
    r"gcc-\d+(-cross)?": "GPL-3.0-or-later WITH GCC-exception-3.1",
    r"ca-certificates": "MPL-2.0",
    r"tzdata": "LicenseRef-public-domain",
}


def component(purl: str, name: str, version: str, licence: str) -> Component:
    identity = {"bom-ref": purl, "purl": purl, "name": name, "version": version}
    return {"type": "library", **identity, "licenses": [{"expression": licence}]}


def debian_component(package: Package) -> Component:
    purl = f"pkg:deb/debian/{package.name}@{quote(package.version)}?arch={package.architecture}"
    purl += f"&upstream={quote(f'{package.source}@{package.source_version}')}"
    for source, licence in DEBIAN_LICENCES.items():
        if re.fullmatch(source, package.source):
            return component(purl, package.name, package.version, licence)
    raise ReleaseError(f"the licence of {package.source} is unknown; add it to DEBIAN_LICENCES in {__file__}")


def etcd_component() -> Component:
    module = "go.etcd.io/etcd/server/v3"
    (version,) = re.findall(rf"^\t{re.escape(module)} (\S+)", (REPOSITORY / "deploy/etcd/go.mod").read_text(), re.M)
    return component(f"pkg:golang/{module}@{version}", module, version, "Apache-2.0")


def crates(architecture: Architecture) -> tuple[dict[str, Component], dict[str, set[str]]]:
    """The crates that are linked, the program first, and what each depends on. Both are keyed by package URL."""
    locked = tomllib.loads((REPOSITORY / "Cargo.lock").read_text())["package"]
    checksums = {(crate["name"], crate["version"]): crate.get("checksum") for crate in locked}
    # `cargo metadata` would also list what only tests and build scripts need.
    selection = ["--package=pointsman", "--edges=normal,no-proc-macro", f"--target={architecture.rust_target}"]
    tree = run("cargo", "tree", "--locked", "--color=never", "--prefix=depth", "--format= {p}|{l}|", *selection)
    found: dict[str, Component] = {}
    needs: dict[str, set[str]] = defaultdict(set)
    above: list[str] = []
    for line in tree.splitlines():
        fields = re.match(r"(\d+) (\S+) v([^ |]+).*\|(.+)\|", line)
        if not fields:
            raise ReleaseError(f"a crate has no licence: {line}")
        depth, name, version, licence = fields.groups()
        purl = f"pkg:cargo/{name}@{quote(version)}"
        # Older crates write `MIT/Apache-2.0`.
        found[purl] = component(purl, name, version, re.sub(r"\s*/\s*", " OR ", licence))
        if checksum := checksums[name, version]:
            found[purl]["hashes"] = [{"alg": "SHA-256", "content": checksum}]
        above[int(depth) :] = [purl]
        if len(above) > 1:
            needs[above[-2]].add(purl)
    return found, needs


def sbom(packages: list[Package], architecture: Architecture, time: datetime) -> bytes:
    found, needs = crates(architecture)
    program = next(iter(found))
    for other in [*map(debian_component, packages), etcd_component()]:
        found[str(other["purl"])] = other
        needs[program].add(str(other["purl"]))
    document = {
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": {
            "timestamp": time.strftime("%Y-%m-%dT%H:%M:%SZ"),
            "component": {**found[program], "type": "application"},
        },
        "components": [found[purl] for purl in sorted(found) if purl != program],
        "dependencies": [{"ref": purl, "dependsOn": sorted(needs[purl])} for purl in sorted(found)],
    }
    return json.dumps(document, indent=1).encode() + b"\n"
