"""Outages and evacuations with many services. Run it as root, in a network namespace: `make fleet`."""

import argparse
import math
import resource
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from fleet_hosts import HOOK_SECONDS, Database, Targets, Web
from fleet_sites import SITES, Sites

PATIENCE_SECONDS = 600
AFTER_RELOAD_SECONDS = 20
PREVIEW = "region drain ams --move --expires 1h --reason trial --dry-run"


def until(what: str, holds: Callable[[], object], pause: float = 2) -> float:
    began = time.monotonic()
    while not holds():
        if time.monotonic() - began > PATIENCE_SECONDS:
            raise TimeoutError(what)
        time.sleep(pause)
    return time.monotonic() - began


def timed(action: Callable[[], object]) -> float:
    began = time.monotonic()
    if not action():
        raise AssertionError("a command has printed nothing")
    return time.monotonic() - began


class Trial:
    def __init__(self, sites: Sites, databases: list[Database], parallel: int) -> None:
        self.sites, self.databases, self.parallel, self.web = sites, databases, parallel, Web()
        self.targets = Targets(sites.root)

    def settle(self) -> None:
        threading.Thread(target=self.sites.keep_reporting, daemon=True).start()
        until("a healthy installation", lambda: "\nno problems\n" in self.sites.run("status"), 5)

    def expect(self, event: str, services: Iterable[int]) -> None:
        """Exactly these services must end in the second region at all sites, and each service at its writer."""
        wanted, messages = set(services), len(self.web.chat)
        took = until(event, lambda: all(self.sites.moved(site) == wanted for site in SITES))
        time.sleep(15)
        places = {(it, int(n in wanted)) for n, it in self.sites.uses.items()}
        if self.sites.moved(0) != wanted or not all(it.commits_in(region) for it, region in places):
            raise AssertionError(f"{event}: some clients are not at their writer")
        print(f"{event}: {len(wanted)} services in ams after {took:.0f} s; {len(self.web.chat) - messages} messages")

    def order(self, line: str, site: int) -> subprocess.Popen[bytes]:
        self.web.hooks.clear()
        command = self.sites.command(f"region {line} --move --parallel {self.parallel} --reason trial", site)
        return subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)

    def move_and_kill_leader(self, line: str) -> None:
        """The command runs at the leader, and is killed with it."""
        leader = self.sites.leader() or 0
        client = self.order(line, leader)
        until("half of the hooks", lambda: 2 * len(self.web.hooks) >= len(self.sites.services), 0.1)
        client.kill()
        client.wait()
        self.sites.kill(leader)
        survivor = (leader + 1) % len(SITES)
        until("the end of the evacuation", lambda: self.sites.read("evacuation show", survivor).get("ended"))
        print(self.sites.read("evacuation show", survivor)["progress"], f"({len(self.web.hooks)} hooks)")
        self.sites.start(leader)
        until("the restart", partial(self.sites.is_serving, leader))

    def rebuild(self, region: int) -> None:
        for database in self.databases:
            database.rebuild(region)
        time.sleep(20)

    def loss(self) -> None:
        stalls, cpu = self.sites.count_events("workflow.stalled"), self.sites.cpu_seconds()
        self.targets.fail_only("fra")
        for database in self.databases:
            database.stop(0)

        with ThreadPoolExecutor() as pool:
            sizes = pool.map(self.status_lines_after, [8, 16, 24, 32])
            self.expect("the region is lost", self.sites.services)
        stalls = self.sites.count_events("workflow.stalled") - stalls
        print(f"meanwhile: {stalls} stalls; status has {list(sizes)} lines; CPU {self.sites.cpu_seconds() - cpu:.1f} s")

    def status_lines_after(self, seconds: int) -> int:
        time.sleep(seconds)
        status = self.sites.run("status")
        (self.sites.root / f"status-{seconds}.txt").write_text(status)
        return len(status.splitlines())

    def flip(self, site: int) -> float:
        """The time from a failed report until the site answers with the other region."""
        began = time.monotonic()
        self.sites.report(site, "fail")
        until("the flip", lambda: self.sites.moved_names(site, ["www"]), 0.002)
        return time.monotonic() - began

    def command_cpu_seconds(self, line: str) -> float:
        before = resource.getrusage(resource.RUSAGE_CHILDREN)
        command = [self.sites.binary, "-c", "pointsman.yaml", "--site", "site0", *line.split()]
        subprocess.run(command, cwd=self.sites.root, check=True, capture_output=True)
        after = resource.getrusage(resource.RUSAGE_CHILDREN)
        return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime

    def costs(self) -> None:
        """The CPU time of routine commands. That of a reload includes the tests and the rehearsal that follow it."""
        print(f"check: CPU {min(self.command_cpu_seconds('check') for _ in range(5)):.2f} s, the least of five runs")
        print(f"what-if: CPU {self.command_cpu_seconds('what-if --lose fra'):.2f} s")

        team = self.sites.root / "teams/team0.yaml"
        team.write_text(team.read_text().replace('"s0.test"', '["s0.test", "added.test"]'))
        cpu = self.sites.cpu_seconds()
        took = max(timed(partial(self.sites.run, "reload", site)) for site in SITES)
        time.sleep(AFTER_RELOAD_SECONDS)
        print(f"reload of one name: {took:.2f} s; CPU of all sites {self.sites.cpu_seconds() - cpu:.2f} s")

    def outages(self) -> None:
        sites, alone = self.sites, self.sites.services[-1]
        self.targets.fail_only(f"fra-s{alone}")
        self.expect("one service fails", [alone])
        self.databases[0].stop(0)
        self.expect("one writer is lost", [alone, *(n for n, it in sites.uses.items() if it is self.databases[0])])
        self.loss()
        self.targets.fail_only()
        self.rebuild(0)
        until("fra to pass", lambda: " do not pass" not in sites.run("status") and sites.run(PREVIEW), 5)
        self.move_and_kill_leader("drain ams --expires 1h")
        self.expect("ams is evacuated", [])
        self.rebuild(1)
        self.move_and_kill_leader("release ams")
        self.expect("everything has returned", sites.services)

    def speed(self) -> None:
        sites, leader = self.sites, self.sites.leader() or 0
        question = sites.run("workflow run ask --from fra --reason trial").strip()
        idle_flip = self.flip((leader + 1) % len(SITES))
        began, cpu = time.monotonic(), sites.cpu_seconds()
        client = self.order("drain fra --expires 1h", leader)
        until("half of the hooks", lambda: 2 * len(self.web.hooks) >= len(sites.services), 0.1)
        flip = self.flip(leader)
        status = timed(lambda: sites.run("status", leader))
        approval = timed(lambda: sites.run(f"workflow approve {question} --reason trial", leader))
        if client.wait(PATIENCE_SECONDS):
            raise AssertionError(sites.run("evacuation show"))
        took, needed = time.monotonic() - began, max(2, math.ceil(len(sites.services) / self.parallel)) * HOOK_SECONDS
        print(f"evacuation: {took:.1f} s, {took / needed:.2f} times its hooks; CPU {sites.cpu_seconds() - cpu:.1f} s")
        print(
            f"meanwhile: status {status:.2f} s, approve {approval:.2f} s, a flip {flip:.3f} s (idle {idle_flip:.3f} s)"
        )
        self.expect("fra is evacuated", sites.services)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=Path)
    parser.add_argument("part", choices=["outages", "loss", "speed", "costs"])
    parser.add_argument("--services", type=int, default=2000)
    parser.add_argument("--parallel", type=int, default=50)
    arguments = parser.parse_args()
    root = Path(tempfile.mkdtemp(prefix="pointsman-fleet-"))
    root.chmod(0o755)
    print(f"files and logs: {root}")
    databases = [Database(root, n) for n in range(5)]
    sites = Sites(root, str(arguments.binary.resolve()), arguments.services, databases)
    trial = Trial(sites, databases, arguments.parallel)
    try:
        sites.start_etcd()
        for database in databases:
            database.create()
        for site in SITES:
            sites.start(site)
        trial.settle()
        print(f"a healthy status has {len(sites.run('status').splitlines())} lines")
        getattr(trial, arguments.part)()
    finally:
        trial.targets.process.kill()
        (root / "chat.txt").write_text("\n\n".join(trial.web.chat))
        for number in list(sites.processes):
            sites.kill(number)
        for database in databases:
            database.stop(0)
            database.stop(1)


if __name__ == "__main__":
    main()
