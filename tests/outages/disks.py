"""Faults of disks, and what the hosts need for them before they boot."""

from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path

from commands import run
from faults import repeated
from hosts import Host
from lab import Lab
from layouts import WRITER, Node
from postgresql import PSQL

DATA_DISK = "/var/lib/postgresql"
# Enough for the copies that rejoins make.
DATA_DISK_SIZE = "512M"
# On a host that is also a site, this disk has the database, etcd's data and the site's state.
SHARED_DISK = "/var/lib"
SHARED_DISK_SIZE = "1G"
STATE_DIRECTORY = "/var/lib/private/pointsman"


def intercept_fsync(lab: Lab) -> None:
    library = "/usr/local/lib/hanging_disk.so"
    for host in [*lab.system.server_hosts, *lab.sites]:
        run(
            "cc", "-std=gnu2x", "-shared", "-fPIC", "-o", host.path(library), Path(__file__).with_name("hanging_disk.c")
        )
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


def shared_disk_hangs(lab: Lab) -> AbstractContextManager[None]:
    return hanging(lab.hosts[WRITER], SHARED_DISK)


def mount_small_disk(lab: Lab, server: Node = WRITER, disk: str = DATA_DISK, size: str = DATA_DISK_SIZE) -> None:
    data, new = lab.hosts[server].path(disk), lab.hosts[server].path("/mnt")
    run("mount", "-t", "tmpfs", "-o", f"size={size}", "tmpfs", new)
    run("cp", "--archive", "--no-target-directory", data, new)
    run("mount", "--move", new, data)


def mount_small_shared_disk(lab: Lab) -> None:
    mount_small_disk(lab, disk=SHARED_DISK, size=SHARED_DISK_SIZE)


@contextmanager
def full(host: Host, disk: str = DATA_DISK) -> Iterator[None]:
    """Needs `mount_small_disk`."""
    host.shell(f"mountpoint {disk}; ! head --bytes={SHARED_DISK_SIZE} /dev/zero >{disk}/filler")
    yield
    host.shell(f"rm -f {disk}/filler")


@contextmanager
def shared_disk_full(lab: Lab) -> Iterator[None]:
    """The other programs on the disk free some space now and then, so it is filled again and again."""
    fill = f"head --bytes={SHARED_DISK_SIZE} /dev/zero >>{SHARED_DISK}/filler 2>/dev/null"
    with writer_full(lab, SHARED_DISK), repeated(lab.hosts[WRITER], fill, 0.2, "true", 0):
        yield


@contextmanager
def writer_full(lab: Lab, disk: str = DATA_DISK) -> Iterator[None]:
    """Needs `mount_small_disk`. No table can grow, but the server runs, because its WAL segment has room."""
    writer = lab.hosts[WRITER]
    # Each order now needs a new page. Otherwise the table's last page would take orders for up to a minute.
    large_orders = """
        ALTER TABLE orders ADD receipt text;
        ALTER TABLE orders ALTER receipt SET STORAGE PLAIN, ALTER receipt SET DEFAULT repeat('x', 8000);
        """
    writer.shell(PSQL, stdin=large_orders)
    with full(writer, disk):
        yield
