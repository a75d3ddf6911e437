#!/usr/bin/env -S python3 -B
"""Builds the artefacts of a release from a program that is already compiled. See docs/development/releasing.md."""

import argparse
import gzip
import hashlib
import os
import shutil
import sys
import tempfile
import tomllib
from datetime import UTC, datetime
from pathlib import Path

from image import Entry, image, tar
from sbom import sbom
from system import REPOSITORY, Architecture, ReleaseError, architecture_of, run, system_files

PARTS = ["archive", "packages", "image", "chart", "sbom"]


def emulator(architecture: Architecture) -> list[str]:
    """The command that runs a program of this architecture; empty if it needs none."""
    return [] if architecture.is_native else [f"qemu-{architecture.cpu}", "-L", str(architecture.libraries.parent)]


def release_time() -> datetime:
    """The time of all files: SOURCE_DATE_EPOCH, or else that of the newest entry in debian/changelog."""
    seconds = os.environ.get("SOURCE_DATE_EPOCH") or run("dpkg-parsechangelog", "--show-field", "Timestamp")
    return datetime.fromtimestamp(int(seconds), UTC)


def checked_version(binary: Path, architecture: Architecture) -> str:
    """The version in Cargo.toml, which the program and the Debian packages must have too."""
    version = str(tomllib.loads((REPOSITORY / "Cargo.toml").read_text())["workspace"]["package"]["version"])
    others = {
        str(binary): run(*emulator(architecture), binary, "--version").split()[1],
        "debian/changelog": run("dpkg-parsechangelog", "--show-field", "Version").strip(),
    }
    for place, other in others.items():
        if other != version:
            raise ReleaseError(f"{place} has version {other}, but Cargo.toml has {version}")
    return version


def stripped(binary: Path, architecture: Architecture) -> bytes:
    with tempfile.TemporaryDirectory() as directory:
        copy = Path(directory) / "pointsman"
        run(f"{architecture.triplet}-strip", "-o", copy, binary)
        return copy.read_bytes()


def build_etcd(architecture: Architecture) -> Path:
    """Returns the directory with the program and its licences."""
    directory = REPOSITORY / os.environ.get("CARGO_TARGET_DIR", "target") / "etcd" / architecture.name
    run("deploy/etcd/build.sh", directory, architecture.name)
    return directory


def plain_archive(program: bytes, etcd: Path, name: str, time: datetime) -> bytes:
    """The programs and their licences in the directory `name`, for users who want neither a package nor an image."""
    programs = {"pointsman": program, "pointsman-etcd": (etcd / "pointsman-etcd").read_bytes()}
    entries = {f"{name}/{file}": Entry(content, 0o755) for file, content in programs.items()}
    for licence in [*REPOSITORY.glob("LICENSE-*"), etcd / "LICENSE-etcd"]:
        entries[f"{name}/{licence.name}"] = Entry(licence.read_bytes())
    return gzip.compress(tar(entries, time), compresslevel=6, mtime=0)


def build_packages(binary: Path, architecture: Architecture, out: Path) -> None:
    variables = {"PREBUILT": str(binary), "PACKAGES": str(out), "EMULATOR": " ".join(emulator(architecture))}
    variables["PREBUILT_ETCD"] = str(build_etcd(architecture))
    if not architecture.is_native:
        variables["LIBRARIES"] = str(architecture.libraries)
    # debhelper works in debian/, where `make package` may have left files, or may be running.
    leftovers = [line.strip("/") for line in (REPOSITORY / "debian/.gitignore").read_text().split()]
    with tempfile.TemporaryDirectory() as directory:
        copy = Path(directory)
        shutil.copytree(REPOSITORY / "debian", copy / "debian", ignore=shutil.ignore_patterns(*leftovers))
        for name in ["config", "docs", "systemd"]:
            shutil.copytree(REPOSITORY / name, copy / name, symlinks=True)
        for file in filter(Path.is_file, REPOSITORY.iterdir()):
            shutil.copy(file, copy)
        rules: list[str | Path] = ["make", "--directory", copy, "--file", "debian/rules", "binary"]
        run("dpkg-architecture", "--host-arch", architecture.name, "--command", *rules, env=variables)


def build(binary: Path, out: Path, parts: list[str]) -> None:
    architecture = architecture_of(binary)
    version, time = checked_version(binary, architecture), release_time()
    out.mkdir(parents=True, exist_ok=True)
    if any(out.iterdir()):
        raise ReleaseError(f"{out} is not empty; remove it, so that no older file becomes part of the release")
    system, name = system_files(binary, architecture), f"pointsman_{version}_{architecture.name}"
    if "chart" in parts:
        run(os.environ.get("HELM", "helm"), "package", "deploy/helm/pointsman", "--destination", out)
    if "sbom" in parts:
        (out / f"{name}.cdx.json").write_bytes(sbom(system.packages, architecture, time))
    if "archive" in parts:
        archive = plain_archive(stripped(binary, architecture), build_etcd(architecture), name, time)
        (out / f"{name}.tar.gz").write_bytes(archive)
    if "image" in parts:
        archive = image(stripped(binary, architecture), system, architecture, version, time)
        (out / f"{name}.oci.tar").write_bytes(archive)
    if "packages" in parts:
        build_packages(binary, architecture, out)
    # Written last: a directory without this file is incomplete.
    sums = "".join(f"{hashlib.sha256(file.read_bytes()).hexdigest()}  {file.name}\n" for file in sorted(out.iterdir()))
    (out / "SHA256SUMS").write_text(sums)
    print(f"{out}:\n{sums}", end="")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--binary", type=Path, required=True, help="the program, for amd64 or arm64")
    parser.add_argument("--out", type=Path, required=True, help="a new or empty directory")
    parser.add_argument("--only", nargs="+", choices=PARTS, default=PARTS, help="default: everything")
    arguments = parser.parse_args()
    try:
        build(arguments.binary.resolve(), arguments.out.resolve(), arguments.only)
    except (ReleaseError, OSError) as why:
        sys.exit(f"error: {why}")


if __name__ == "__main__":
    main()
