"""What the image takes from the Debian system on which it is built."""

import os
import re
import subprocess
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[2]


class ReleaseError(Exception):
    """The release cannot be built. The message says why."""


def run(*command: str | Path, env: Mapping[str, str] | None = None) -> str:
    """Runs a command in the repository, and returns its output."""
    environment = {**os.environ, "LC_ALL": "C", **(env or {})}
    try:
        done = subprocess.run(command, cwd=REPOSITORY, env=environment, capture_output=True, text=True, check=False)
    except FileNotFoundError:
        raise ReleaseError(f"{command[0]} is not installed; see docs/development/releasing.md") from None
    if done.returncode != 0:
        raise ReleaseError(f"`{' '.join(map(str, command))}` failed:\n{done.stdout}{done.stderr}")
    return done.stdout


@dataclass(frozen=True)
class Architecture:
    """A processor, by the name that Debian and OCI have for it."""

    name: str
    cpu: str
    elf_machine: int

    @property
    def triplet(self) -> str:
        return f"{self.cpu}-linux-gnu"

    @property
    def rust_target(self) -> str:
        return f"{self.cpu}-unknown-linux-gnu"

    @property
    def is_native(self) -> bool:
        return os.uname().machine == self.cpu

    @property
    def libraries(self) -> Path:
        """Where the C library is installed. Debian's cross compilers bring their own copy."""
        return Path("/lib") / self.triplet if self.is_native else Path("/usr") / self.triplet / "lib"


ARCHITECTURES = [Architecture("amd64", "x86_64", 62), Architecture("arm64", "aarch64", 183)]


def architecture_of(binary: Path) -> Architecture:
    with binary.open("rb") as file:
        header = file.read(20)
    for architecture in ARCHITECTURES:
        if header.startswith(b"\x7fELF") and int.from_bytes(header[18:], "little") == architecture.elf_machine:
            return architecture
    raise ReleaseError(f"{binary} is not a Linux program for amd64 or arm64")


@dataclass(frozen=True, order=True)
class Package:
    """An installed Debian package."""

    name: str
    version: str
    architecture: str
    source: str
    source_version: str

    @staticmethod
    def named(name: str) -> Package:
        fields = "${Package} ${Version} ${Architecture} ${source:Package} ${source:Version}"
        return Package(*run("dpkg-query", "--show", "--showformat", fields, name).split())

    @staticmethod
    def owning(file: Path) -> Package:
        # dpkg knows a file under /lib or under /usr/lib, although these are one directory.
        pattern = "*" + str(file.resolve()).removeprefix("/usr")
        return Package.named(run("dpkg-query", "--search", pattern).split(": ")[0])


@dataclass(frozen=True)
class SystemFiles:
    """Contents by their path in the image, and the packages that they come from."""

    libraries: dict[str, bytes]
    data: dict[str, bytes]
    packages: list[Package]


def system_files(binary: Path, architecture: Architecture) -> SystemFiles:
    """The libraries that a program needs, certificate authorities, and time zones for schedules."""
    libraries = shared_libraries(binary, architecture)
    packages = {Package.owning(file) for file in libraries.values()}
    packages |= {Package.named("ca-certificates"), Package.named("tzdata")}
    # The bundle in /etc may have authorities that only this machine should trust.
    authorities = [file for file in files_of("ca-certificates") if file.suffix == ".crt"]
    data = {"etc/ssl/certs/ca-certificates.crt": b"".join(file.read_bytes().rstrip() + b"\n" for file in authorities)}
    zones = [file for file in files_of("tzdata") if file.is_relative_to("/usr/share/zoneinfo")]
    zones = [file for file in zones if not {"right", "posix", "localtime"} & set(file.parts)]
    notices = [Path("/usr/share/doc") / package.name / "copyright" for package in packages]
    notices += [Path("/usr/share/common-licenses") / name for name in ["GPL-2", "GPL-3", "LGPL-2.1", "MPL-2.0"]]
    data |= {str(file.relative_to("/")): file.read_bytes() for file in zones + notices}
    return SystemFiles({path: file.read_bytes() for path, file in libraries.items()}, data, sorted(packages))


def files_of(package: str) -> list[Path]:
    return sorted(path for path in map(Path, run("dpkg-query", "--listfiles", package).splitlines()) if path.is_file())


def shared_libraries(binary: Path, architecture: Architecture) -> dict[str, Path]:
    """Files by their path in the image. Unlike ldd, readelf works for every architecture."""
    found: dict[str, Path] = {}
    for loader in re.findall(r"program interpreter: /(\S+)\]", run("readelf", "--program-headers", binary)):
        found[loader] = architecture.libraries / Path(loader).name
    unread = [binary]
    while unread:
        for name in re.findall(r"\(NEEDED\).*\[(\S+)\]", run("readelf", "--dynamic", unread.pop())):
            file = architecture.libraries / name
            if not file.is_file():
                raise ReleaseError(f"{binary} needs {name}, which is not in {architecture.libraries}")
            if file not in found.values():
                found[f"lib/{architecture.triplet}/{name}"] = file
                unread.append(file)
    return found
