"""Three sites and their etcd, with the services of twenty teams."""

import contextlib
import json
import os
import socket
import subprocess
import threading
import time
import urllib.request
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from fleet_hosts import REGIONS, WEB_PORT, Database

TEAMS = 20
TOKEN = "only-for-this-benchmark"
SITES = range(3)
ETCD = "http://127.0.0.1:2379"
URL = f"http://127.0.0.1:{WEB_PORT}"


def layers(region: int, path: str, interval: int) -> dict[str, Any]:
    url = f"http://127.0.{region + 1}.1:{WEB_PORT}/{REGIONS[region]}/{path}/"
    return {"service": [{"http": {"url": url, "interval": f"{interval}s", "timeout": "4s"}}]}


class Sites:
    """A tenth of the services share the databases. The second half come after one of the first half."""

    def __init__(self, root: Path, binary: str, services: int, databases: list[Database]) -> None:
        self.root, self.binary, self.services = root, binary, range(services)
        self.uses = {n: databases[n % len(databases)] for n in range(services // 10) if databases}
        self.processes: dict[int, subprocess.Popen[bytes]] = {}
        self.reports, self.reporting = dict.fromkeys(SITES, "pass"), threading.Lock()
        self.opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        (root / "teams").mkdir()
        (root / "zone").write_text("$TTL 60\n@ SOA ns h 1 3600 600 1209600 30\n@ NS ns\nns A 127.0.0.1\n")
        (root / "token").write_text(TOKEN)
        self.write_workflows()
        self.write_main(databases)
        for team in range(TEAMS):
            own = self.services[team::TEAMS]
            content = {"services": {f"s{n}": self.service(n) for n in own}, "workflows": [self.entry(n) for n in own]}
            self.write(f"teams/team{team}.yaml", content)

    def write(self, name: str, content: object) -> None:
        (self.root / name).write_text(json.dumps(content, indent=1))

    def write_workflows(self) -> None:
        hook = {"hook": {"agent": "capacity", "spec": {"hook": {"url": f"{URL}/hook"}}}}
        promote = {"promote": {"agent": "database", "spec": {"cluster": "${database}", "role": "writer"}}}
        dial = {"dial": {"agent": "dial", "spec": {"service": "${service}"}}}
        ask = {"ask": {"agent": "approval", "spec": {"question": "Continue?"}}}
        for name, stages in [("plain", hook | dial), ("stateful", hook | promote | dial), ("ask", ask)]:
            self.write(f"{name}.yaml", {"version": 1, "parameters": {"service": "", "database": ""}, "stages": stages})

    def write_main(self, databases: list[Database]) -> None:
        def site(n: int) -> object:
            return {
                "listen": {
                    "dns": [f"127.0.0.1:{5300 + n}"],
                    "http": f"127.0.0.1:{5400 + n}",
                    "control": f"site{n}.sock",
                },
                "store": {"etcd": {"endpoints": [ETCD]}, "embedded": {"path": f"state{n}"}},
            }

        def cluster(it: Database) -> object:
            across = {name: [f"{it.address(at)} user=pointsman"] for at, name in enumerate(REGIONS)}
            return {"postgres": {"across": across, "unreachable_writer": "promote", "application": {"roles": ["app"]}}}

        main = {
            "version": 1,
            "mode": "act",
            "sites": {f"site{n}": site(n) for n in SITES},
            "dns": {"resolvers": ["127.0.0.1:9"]},
            "zones": [{"name": "test", "file": "zone"}],
            "regions": {name: {"layers": layers(at, "edge", 5)} for at, name in enumerate(REGIONS)},
            "clusters": {it.name: cluster(it) for it in databases},
            "services": {"www": self.website()},
            "channels": {"chat": {"slack": {"url": f"{URL}/chat"}}},
            "workflows": [{"file": "ask.yaml"}],
            "include": "teams",
        }
        self.write("pointsman.yaml", main)

    def service(self, n: int) -> object:
        return {
            "names": f"s{n}.test",
            "policy": {"failover": REGIONS},
            "switched_by": "workflow",
            "ttl": "5s",
            "answers": {name: f"127.0.{at + 1}.1" for at, name in enumerate(REGIONS)},
            "layers": {name: layers(at, f"s{n}", 60) for at, name in enumerate(REGIONS)},
        }

    def website(self) -> object:
        """A service that follows a pushed report, so that the benchmark knows when it flips."""
        push = {"name": "www", "token": {"file": "token"}, "ttl": "15s", "rise": 1, "fall": 1}
        return {
            "names": "www.test",
            "policy": {"failover": REGIONS},
            "answers": {name: f"127.0.{at + 1}.1" for at, name in enumerate(REGIONS)},
            "layers": {REGIONS[0]: {"service": [{"push": push}]}},
        }

    def report(self, site: int, status: str) -> None:
        """Reports the status of the website to a site, now and from now on."""
        with self.reporting:
            self.reports[site] = status
            self.push(site)

    def keep_reporting(self) -> None:
        while True:
            for site in SITES:
                with self.reporting, contextlib.suppress(OSError):
                    self.push(site)
            time.sleep(5)

    def push(self, site: int) -> None:
        url, body = f"http://127.0.0.1:{5400 + site}/v1/push/www", json.dumps({"status": self.reports[site]})
        request = urllib.request.Request(url, body.encode(), {"authorization": f"Bearer {TOKEN}"})
        self.opener.open(request, timeout=10).close()

    def entry(self, n: int) -> object:
        half = len(self.services) // 2
        return {
            "name": f"s{n}",
            "file": "../stateful.yaml" if n in self.uses else "../plain.yaml",
            "scope": "own",
            "after": [f"s{n - half}"] if n >= half else [],
            "when": [{"region": it, "turns": ["no_quorum", "unreachable"], "for": "10s"} for it in REGIONS],
            "parameters": {"service": f"s{n}", "database": self.uses[n].name if n in self.uses else ""},
        }

    def launch(self, number: int, command: list[str]) -> None:
        with (self.root / f"{number}.log").open("a") as log:
            self.processes[number] = subprocess.Popen(command, cwd=self.root, stdout=log, stderr=log)

    def start_etcd(self) -> None:
        self.launch(len(SITES), ["etcd", "--listen-client-urls", ETCD, "--advertise-client-urls", ETCD])

    def start(self, site: int) -> None:
        self.launch(site, [self.binary, "-c", "pointsman.yaml", "--site", f"site{site}", "serve"])

    def kill(self, number: int) -> None:
        process = self.processes.pop(number)
        process.kill()
        process.wait()

    def command(self, line: str, site: int) -> list[str]:
        return [self.binary, "--control", str(self.root / f"site{site}.sock"), *line.split()]

    def run(self, line: str, site: int = 0) -> str:
        return subprocess.run(self.command(line, site), capture_output=True, text=True, check=False).stdout

    def read(self, line: str, site: int = 0) -> dict[str, Any]:
        return dict(json.loads(self.run(f"{line} -o json", site) or "{}"))

    def is_serving(self, site: int) -> bool:
        return bool(self.read("status", site).get("serving"))

    def leader(self) -> int | None:
        return next((n for n, it in enumerate(self.read("status").get("sites", [])) if it["leads"]), None)

    def cpu_seconds(self) -> float:
        stats = (Path(f"/proc/{self.processes[n].pid}/stat").read_text().split() for n in SITES)
        return sum(int(it[13]) + int(it[14]) for it in stats) / os.sysconf("SC_CLK_TCK")

    def count_events(self, event: str) -> int:
        return sum((self.root / f"{n}.log").read_text().count(f'"event":"{event}"') for n in SITES)

    def moved_names(self, site: int, names: Iterable[str]) -> set[str]:
        """Those of the services that a site's DNS sends to the second region."""
        with socket.socket(type=socket.SOCK_DGRAM) as client:
            client.settimeout(10)
            client.connect(("127.0.0.1", 5300 + site))

            def is_moved(name: bytes) -> bool:
                client.send(bytes([0, 1, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, len(name)]) + name + b"\4test\0\0\1\0\1")
                return client.recv(512).endswith(bytes([127, 0, 2, 1]))

            return {name for name in names if is_moved(name.encode())}

    def moved(self, site: int) -> set[int]:
        return {int(name[1:]) for name in self.moved_names(site, (f"s{n}" for n in self.services))}
