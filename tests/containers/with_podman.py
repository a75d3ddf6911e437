"""Builds the images, and follows docs/how-to/run-in-containers.md."""

import os
import re
import shlex
from pathlib import Path

from clients import CONFIGURATION, EU, ZONE, ask, commands_of
from sandbox import NODE, ON_NODE, SCRATCH, attempt, expect, shell, until, write

# Control groups are read-only, and the limits may not be raised.
SETTINGS = """
[containers]
cgroups = "disabled"
default_ulimits = ["nofile=4096:4096", "nproc=4096:4096"]
[engine]
cgroup_manager = "cgroupfs"
events_logger = "file"
runtime = "crun"
[network]
network_config_dir = "/run/podman-networks"
"""

BUSYBOX = """
FROM scratch
COPY busybox /bin/
RUN ["/bin/busybox", "--install", "-s", "/bin"]
ENTRYPOINT ["/bin/sh", "-c", "trap exit TERM; sleep 3600 & wait"]
"""

# No image can be pulled. `the_build_context_has_every_file_that_the_build_reads` covers what a compiler would notice.
COMPILER = """
FROM localhost/busybox
COPY pointsman /built/
RUN mkdir -p /usr/bin && cd /bin && printf '#!/bin/sh\\n' | tee strip >cargo && chmod +x strip cargo && \\
    echo 'mkdir -p target/dist && cp /built/pointsman target/dist/' >>cargo
"""


def on_node(script: str) -> str:
    return f"{ON_NODE} bash -e -c {shlex.quote(script)}"


def build(name: str, recipe: str, *files: str) -> None:
    context = write(f"images/{name}/Containerfile", recipe).parent
    for file in files:
        shell(f"cp {file} {context}")
    shell(f"podman build --quiet --pull-never --tag localhost/{name} {context}")


def build_images() -> None:
    """Leaves localhost/release and localhost/busybox in Podman."""
    storage = f'[storage]\ndriver = "overlay"\ngraphroot = "{SCRATCH}/podman"\nrunroot = "/run/podman-storage"\n'
    os.environ["CONTAINERS_STORAGE_CONF"] = str(write("storage.conf", storage))
    os.environ["CONTAINERS_CONF"] = str(write("containers.conf", SETTINGS))
    os.environ["BUILDAH_ISOLATION"] = "chroot"

    shell(f"cp $BINARY {SCRATCH}/pointsman")
    shell(f"deploy/release/release.py --only image --binary {SCRATCH}/pointsman --out {SCRATCH}/release")
    image = shell(f"podman pull --quiet oci-archive:$(echo {SCRATCH}/release/*.oci.tar)").split()[-1]
    shell(f"podman tag {image} localhost/release")
    build("busybox", BUSYBOX, "/bin/busybox")


def the_page_works_as_written() -> None:
    compiler, base = re.findall(r"(?m)^FROM (\S+)", Path("deploy/Containerfile").read_text())
    build("compiler", COMPILER, f"{SCRATCH}/pointsman")
    shell(f"podman tag localhost/compiler {compiler}; podman tag localhost/release {base}")

    building, running, status = commands_of("run-in-containers", "podman build").replace("\\\n", "").splitlines()
    write("site/pointsman/gtm.example.com.zone", ZONE)
    write("site/pointsman/pointsman.yaml", CONFIGURATION + "site: {name: fra1}\n")
    shell(building)
    shell(on_node(f"cd {SCRATCH}/site; {running}"))
    until("answers", lambda: ask(NODE) == ask(NODE, over_tcp=True) == EU)
    until("a good status", lambda: attempt(status).returncode == 0)

    upgrade = attempt("podman exec pointsman /usr/bin/pointsman upgrade")
    expect(f"a refusal: {upgrade.stdout}", upgrade.returncode != 0 and "container" in upgrade.stdout)
    expect("answers after the refusal", ask(NODE) == EU)

    shell(on_node("podman stop pointsman"))
    expect("an orderly stop", shell("podman inspect -f '{{.State.ExitCode}}' pointsman").split()[-1] == "0")
