#!/usr/bin/env -S python3 -B
"""Verifies the checksums of a release, and runs the demo with the programs in its archive, package and image."""

import argparse
import hashlib
import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path

from system import ReleaseError, run

Command = list[str | Path]

# The demo takes under a minute.
DEMO_TIMEOUT = 300
# The demo checks its own story. This line shows that it has reached the end.
DEMO_RESULT = "There were never two primaries at once."
# Provides what a container engine would: devices, /proc, and a network with only loopback.
ENTER_IMAGE = """
root=$1 && shift
ip link set lo up
for device in null urandom; do
    touch "$root/dev/$device" && mount --bind "/dev/$device" "$root/dev/$device"
done
mount -t proc proc "$root/proc"
exec "$@"
"""


def verify_checksums(directory: Path) -> None:
    sums = directory / "SHA256SUMS"
    if not sums.is_file():
        raise ReleaseError(f"there is no {sums}; run `make release` first")
    listed = {name: digest for digest, name in map(str.split, sums.read_text().splitlines())}
    actual = {file.name: hashlib.sha256(file.read_bytes()).hexdigest() for file in directory.iterdir() if file != sums}
    if wrong := sorted(name for name in listed | actual if listed.get(name) != actual.get(name)):
        raise ReleaseError(f"these files are missing, changed, or not listed in {sums}: {', '.join(wrong)}")


def only_file(directory: Path, pattern: str) -> Path:
    files = list(directory.glob(pattern))
    if len(files) != 1:
        raise ReleaseError(f"{directory} must have one file {pattern}, but has {len(files)}")
    return files[0]


def unpack_archive(archive: Path, scratch: Path) -> Command:
    run("tar", "--extract", "--file", archive, "--directory", scratch)
    return [only_file(scratch, "*/pointsman")]


def unpack_package(package: Path, scratch: Path) -> Command:
    run("dpkg-deb", "--extract", package, scratch)
    return [scratch / "usr/bin/pointsman"]


def unpack_image(archive: Path, scratch: Path) -> Command:
    """The command runs the image's entry point, as the image's user and with only the image's files and variables."""
    layout, bundle = f"{scratch}/layout:release", scratch / "bundle"
    run("skopeo", "copy", f"oci-archive:{archive}", f"oci:{layout}")
    run("umoci", "unpack", "--image", layout, bundle)
    config = json.loads(run("skopeo", "inspect", "--config", f"oci:{layout}"))["config"]

    root = bundle / "rootfs"
    namespaces: Command = ["unshare", "--mount", "--net", "--pid", "--fork", "--kill-child"]
    chroot: Command = ["/usr/sbin/chroot", f"--userspec={config['User']}", root, *config["Entrypoint"]]
    return [*namespaces, "sh", "-ec", ENTER_IMAGE, "sh", root, "env", "-i", *config["Env"], *chroot]


def play_demo(program: Command, origin: str) -> None:
    try:
        done = subprocess.run([*program, "demo"], capture_output=True, text=True, timeout=DEMO_TIMEOUT, check=False)
    except subprocess.TimeoutExpired:
        raise ReleaseError(f"the demo from {origin} has not ended within {DEMO_TIMEOUT} s") from None
    # The demo wraps its lines.
    if done.returncode != 0 or DEMO_RESULT not in " ".join(done.stdout.split()):
        raise ReleaseError(f"the demo from {origin} has failed:\n{done.stdout}{done.stderr}")


def check(directory: Path) -> None:
    verify_checksums(directory)
    if os.geteuid() != 0:
        raise ReleaseError("run this as root, which is needed to enter the image")
    for pattern, unpack in [
        ("pointsman_*.tar.gz", unpack_archive),
        ("pointsman_*.deb", unpack_package),
        ("pointsman_*.oci.tar", unpack_image),
    ]:
        file = only_file(directory, pattern)
        with tempfile.TemporaryDirectory() as scratch:
            program = unpack(file, Path(scratch))
            version = run(*program, "--version").strip()
            play_demo(program, file.name)
            if unpack is not unpack_image:
                run(f"{program[0]}-etcd", "--version")
        print(f"{file.name}: {version} has played the demo", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("directory", type=Path, help="the directory that release.py has filled")
    try:
        check(parser.parse_args().directory.resolve())
    except (ReleaseError, OSError) as why:
        sys.exit(f"error: {why}")


if __name__ == "__main__":
    main()
