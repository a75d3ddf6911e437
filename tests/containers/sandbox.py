"""Prepares the namespaces of run.sh, so that a container runtime cannot change the machine or reach beyond it.

This process plays the clients and the regions. The node has its own network namespace, and routes only to this one.
"""

import os
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

SCRATCH = Path(os.environ.get("SCRATCH", ""))
CLIENT, NODE = "10.78.0.1", "10.78.0.2"
ON_NODE = "nsenter --net=/run/netns/node"

# The kubelet refuses to start unless it finds these values, or can set them for the whole machine.
KUBELET_SYSCTLS = {
    "vm/overcommit_memory": 1,
    "vm/panic_on_oom": 0,
    "kernel/panic": 10,
    "kernel/panic_on_oops": 1,
    "kernel/keys/root_maxkeys": 1_000_000,
    "kernel/keys/root_maxbytes": 25_000_000,
}


class TrialError(Exception):
    pass


def attempt(script: str, text: str = "", seconds: float = 300) -> subprocess.CompletedProcess[str]:
    """Runs a shell script, with the text as its input. The output includes the errors."""
    return subprocess.run(
        ["bash", "-e", "-o", "pipefail", "-c", script],
        input=text,
        text=True,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        timeout=seconds,
        check=False,
    )


def shell(script: str, text: str = "") -> str:
    done = attempt(script, text)
    expect(f"success of {script}\n{done.stdout}", done.returncode == 0)
    return done.stdout


def expect(what: str, is_so: object) -> None:
    if not is_so:
        raise TrialError(f"expected {what}")


def until(what: str, condition: Callable[[], object], seconds: float = 120) -> None:
    deadline = time.monotonic() + seconds
    while not condition():
        expect(f"{what} within {seconds} s", time.monotonic() < deadline)
        time.sleep(0.5)


def until_success(script: str) -> None:
    until(f"success of {script}", lambda: attempt(script).returncode == 0)


def write(name: str, text: str) -> Path:
    path = SCRATCH / name
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    return path


def start_on_node(command: str) -> None:
    with (SCRATCH / f"{command.split(maxsplit=1)[0]}.log").open("w") as log:
        subprocess.Popen(f"{ON_NODE} {command}".split(), stdout=log, stderr=log, cwd=SCRATCH)


def protect_machine() -> None:
    """Makes /sys and the machine's sysctls read-only, and redirects the directories that the runtimes write."""
    expect("namespaces of run.sh", "SCRATCH" in os.environ and os.getppid() == 1)
    SCRATCH.chmod(0o755)

    # crun refuses a machine that has both versions of control groups.
    if Path("/sys/fs/cgroup/unified").is_mount():
        shell("umount /sys/fs/cgroup/unified")
    for point in shell("findmnt --raw --noheadings --submounts --output TARGET /sys").split():
        shell(f"mount -o remount,bind,ro {point}")
    shell("mount --bind /proc/sys /proc/sys; mount --bind /proc/sys/net /proc/sys/net")
    shell("mount -o remount,bind,ro /proc/sys")

    for name, value in KUBELET_SYSCTLS.items():
        shell(f"mount --bind {write(f'sysctl/{name}', str(value))} /proc/sys/{name}")
    shell(f"mount --bind {write('resolv.conf', f'nameserver {CLIENT}')} /etc/resolv.conf")

    for point in ["/run", "/dev/shm"]:
        shell(f"mount -t tmpfs tmpfs {point}")
    for point in ["/var/lib", "/var/log"]:
        upper, work = SCRATCH / point[1:], SCRATCH / f"{point[1:]}-work"
        shell(f"mkdir -p {upper} {work}")
        shell(f"mount -t overlay overlay -o lowerdir={point},upperdir={upper},workdir={work} {point}")

    # The kubelet passes its mounts on to containers.
    shell("mount --make-rshared /; hostname node")


def connect_node() -> None:
    """Load balancers have addresses in 192.0.2.0/24, and the regions' web servers in 198.51.100.0/24."""
    shell(f"""
        ip netns add node
        ip link add node type veth peer name eth0 netns node
        ip address add {CLIENT}/24 dev node
        ip link set lo up
        ip link set node up
        ip route add local 198.51.100.0/24 dev lo
        ip route add 192.0.2.0/24 via {NODE}
        ip route add 10.244.0.0/24 via {NODE}
        ip -n node address add {NODE}/24 dev eth0
        ip -n node link set lo up
        ip -n node link set eth0 up
        ip -n node route add default via {CLIENT}
        {ON_NODE} sh -c 'echo 1 >/proc/sys/net/ipv4/ip_forward'
    """)
