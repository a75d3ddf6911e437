"""Faults of disks, and what the hosts need for them before they boot."""

from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path

from commands import run
from hosts import Host
from lab import Lab
from layouts import WRITER, Node
from postgresql import PSQL

DATA_DISK = "/var/lib/postgresql"
# Enough for the copies that rejoins make.
DATA_DISK_SIZE = "512M"
STATE_DIRECTORY = "/var/lib/private/pointsman"


def intercept_fsync(lab: Lab) -> None:
    library = "/usr/local/lib/hanging_disk.so"
    for host in [*lab.system.server_hosts, *lab.sites]:
        run("cc", "-shared", "-fPIC", "-o", host.path(library), Path(__file__).with_name("hanging_disk.c"))
        host.write("/etc/ld.so.preload", f"{library}\n")


@contextmanager
def hanging(host: Host, directory: str) -> Iterator[None]:
    """Needs `intercept_fsync`."""
    host.shell(f"test -d {directory}; ln -sfn {directory} /etc/hanging-disk")
    yield
    host.shell("rm -f /etc/hanging-disk")


def writer_hangs(lab: Lab) -> AbstractContextManager[None]:
    return hanging(lab.hosts[WRITER], DATA_DISK)


def leader_hangs(lab: Lab) -> AbstractContextManager[None]:
    return hanging(lab.leader(), STATE_DIRECTORY)


def mount_small_disk(lab: Lab, server: Node = WRITER) -> None:
    data, new = lab.hosts[server].path(DATA_DISK), lab.hosts[server].path("/mnt")
    run("mount", "-t", "tmpfs", "-o", f"size={DATA_DISK_SIZE}", "tmpfs", new)
    run("cp", "--archive", "--no-target-directory", data, new)
    run("mount", "--move", new, data)


@contextmanager
def full(host: Host) -> Iterator[None]:
    """Needs `mount_small_disk`."""
    host.shell(f"mountpoint {DATA_DISK}; ! head --bytes={DATA_DISK_SIZE} /dev/zero >{DATA_DISK}/filler")
    yield
    host.shell(f"rm -f {DATA_DISK}/filler")


@contextmanager
def writer_full(lab: Lab) -> Iterator[None]:
    """Needs `mount_small_disk`. No table can grow, but the server runs, because its WAL segment has room."""
    writer = lab.hosts[WRITER]
    # Each order now needs a new page. Otherwise the table's last page would take orders for up to a minute.
    large_orders = """
        ALTER TABLE orders ADD receipt text;
        ALTER TABLE orders ALTER receipt SET STORAGE PLAIN, ALTER receipt SET DEFAULT repeat('x', 8000);
        """
    writer.shell(PSQL, stdin=large_orders)
    with full(writer):
        yield
