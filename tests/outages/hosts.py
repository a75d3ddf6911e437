"""Hosts with a running systemd. Their disks are overlays of a shared image, in memory."""

import itertools
import os
import re
import shutil
import signal
import subprocess
from pathlib import Path

import network
from commands import StepError, run, until
from layouts import RESOLVER, Node

DISKS = Path("/run/disks")
DISK_NUMBERS = itertools.count(1)
CGROUPS = Path("/sys/fs/cgroup")
SLOW_REQUEST = re.compile(r" etcd\[.*(apply request took too long|traceutil/)")
ENVIRONMENT = ["PATH=/usr/sbin:/usr/bin", "HOME=/root", "LANG=C.UTF-8"]


def in_cgroup(group: Path) -> list[str | Path]:
    """Creates a control group, and returns the prefix that runs a command in it."""
    group.mkdir()
    return ["sh", "-c", 'echo $$ >"$0/cgroup.procs" && exec "$@"', group]


def remove_cgroup(group: Path) -> None:
    """Kills the processes of a control group, and removes it."""
    (group / "cgroup.kill").write_text("1")
    until(f"the end of {group}", lambda: "populated 0" in (group / "cgroup.events").read_text(), interval=0.1)
    for directory, _, _ in os.walk(group, topdown=False):
        Path(directory).rmdir()


def mount_overlay(layers: str, directory: Path) -> Path:
    """Returns the mounted root. Changes go to `directory/changes`."""
    changes, work, root = (directory / name for name in ["changes", "work", "root"])
    for path in [changes, work, root]:
        path.mkdir(parents=True)
    run("mount", "-t", "overlay", "-o", f"lowerdir={layers},upperdir={changes},workdir={work}", "overlay", root)
    return root


class Host:
    def __init__(self, node: Node, image: str, logs: Path) -> None:
        self.node = node
        self._logs = logs / node.name
        self._logs.mkdir()
        self._group = CGROUPS / node.name
        self._image = image
        self._make_disk()

    def _make_disk(self) -> None:
        name = self.node.name
        self._root = mount_overlay(self._image, DISKS / f"{name}-{next(DISK_NUMBERS)}")
        self.write("/etc/hostname", f"{name}\n")
        self.write("/etc/hosts", f"127.0.0.1 localhost {name}\n")
        self.write("/etc/resolv.conf", f"nameserver {RESOLVER.address}\n")

    def replace(self) -> None:
        """The host is lost, and a new one with only the packages takes its place."""
        self.power_off()
        (self._logs / "journal-of-lost-host.log").write_text(self.journal("short-precise"))
        self._make_disk()
        self.boot()

    def boot(self) -> None:
        network.attach(self.node)
        # The private /run/systemd keeps the locks and mounts of a killed systemd-nspawn from blocking the next boot.
        nspawn = (
            "mount --mkdir -t tmpfs tmpfs /run/systemd && "
            f"exec systemd-nspawn --boot --directory={self._root} --machine={self.node.name} --register=no "
            "--keep-unit --link-journal=no --resolv-conf=off --timezone=off --console=read-only"
        )
        enter = ["nsenter", f"--net={network.namespace(self.node)}", "unshare", "--mount"]
        with (self._logs / "console.log").open("a") as console:
            command = [*in_cgroup(self._group), *enter, "sh", "-c", nspawn]
            subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=console, stderr=console)
        # Not multi-user.target, which waits for a guard that keeps a replaced writer stopped.
        until(f"{self.node.name} to boot", lambda: run(*self._enter(), "systemctl", "is-active", "basic.target"))

    def power_off(self) -> None:
        # The link goes first, because the kernel would close the connections of the killed processes.
        network.detach(self.node)
        remove_cgroup(self._group)

    def shut_down(self, command: str = "systemctl poweroff") -> None:
        """Also after `systemctl reboot`, the host stays off until `boot`, because systemd-nspawn exits."""
        # The shutdown may end the shell before that has returned.
        self.shell(command, check=False)
        events = self._group / "cgroup.events"
        until(f"{self.node.name} to shut down", lambda: "populated 0" in events.read_text(), interval=0.2)
        self.power_off()

    def set_paused(self, paused: bool) -> None:
        """Stops all processes, including systemd. The clocks continue."""
        (self._group / "cgroup.freeze").write_text(str(int(paused)))

    def shell(self, script: str, stdin: str = "", check: bool = True) -> str:
        """Runs commands as root, and returns their standard output."""
        output = ""
        try:
            output = run(*self._enter(), "bash", "-ec", script, stdin=stdin, check=check)
        except StepError as error:
            output = str(error).partition("\n")[2]
            raise StepError(f"a command failed at {self.node.name}: {script}\n{output}") from error
        finally:
            with (self._logs / "commands.log").open("a") as log:
                log.write(f"# {script}\n{output}\n")
        return output

    def signal_unit(self, unit: str, number: signal.Signals) -> None:
        """Signals the processes of a unit, if it has any."""
        self.shell(f"systemctl kill --signal={number.name} {unit}", check=False)

    def path(self, name: str) -> Path:
        return self._root / name.lstrip("/")

    def read(self, name: str) -> str:
        return self.path(name).read_text()

    def write(self, name: str, text: str) -> None:
        self.path(name).parent.mkdir(parents=True, exist_ok=True)
        self.path(name).write_text(text)

    def append(self, name: str, text: str) -> None:
        self.write(name, self.read(name) + text)

    def journal(self, output: str, *matches: str) -> str:
        return run("journalctl", "--root", self._root, "--merge", f"--output={output}", *matches, check=False)

    def save_logs(self) -> None:
        journal = self.journal("short-precise")
        # At this distance, etcd reports almost every request as slow.
        lines = [line for line in journal.splitlines(keepends=True) if not SLOW_REQUEST.search(line)]
        (self._logs / "journal.log").write_text("".join(lines))
        for file in [*self._root.glob("var/log/postgresql/*.log"), *self._root.glob("etc/pointsman/*.yaml")]:
            shutil.copy(file, self._logs)

    def _enter(self) -> list[str]:
        try:
            systemd = min(map(int, (self._group / "payload/init.scope/cgroup.procs").read_text().split()))
        except OSError, ValueError:
            raise StepError(f"{self.node.name} is not running") from None
        return ["nsenter", f"--target={systemd}", "--all", "env", "-i", *ENVIRONMENT]
