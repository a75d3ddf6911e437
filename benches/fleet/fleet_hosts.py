"""The servers of the benchmark, all on loopback: PostgreSQL pairs, and one server for checks, hooks and chat."""

import asyncio
import json
import shutil
import subprocess
import threading
import time
from pathlib import Path

REGIONS = ["fra", "ams"]
WEB_PORT = 8000
HOOK_SECONDS = 1.0


def postgres(program: str, *arguments: object, check: bool = True) -> str:
    command = [str(max(Path("/usr/lib/postgresql").glob(f"*/bin/{program}"))), *map(str, arguments)]
    return subprocess.run(command, user="postgres", cwd="/", check=check, capture_output=True, text=True).stdout


class Database:
    """A writer in the first region, and its standby."""

    def __init__(self, root: Path, number: int) -> None:
        self.name, self.port = f"db{number}", 5500 + number
        self.home = root / self.name
        self.home.mkdir()
        shutil.chown(self.home, "postgres")

    def create(self) -> None:
        postgres("initdb", "-N", "-A", "trust", self.home / "0")
        with (self.home / "0/postgresql.conf").open("a") as settings:
            settings.write("fsync=off\nshared_buffers=16MB\nwal_receiver_timeout=10s\nunix_socket_directories=''\n")
        self.start(0)
        self.query(
            0,
            "CREATE ROLE app LOGIN; CREATE ROLE pointsman LOGIN SUPERUSER;"
            "CREATE TABLE orders (id int); ALTER TABLE orders OWNER TO app",
        )
        self.rebuild(1)

    def address(self, region: int) -> str:
        return f"host=127.0.{region + 1}.1 port={self.port}"

    def query(self, region: int, sql: str, user: str = "postgres") -> str:
        return postgres("psql", "-Atc", sql, f"{self.address(region)} user={user} dbname=postgres", check=False)

    def commits_in(self, region: int) -> bool:
        return "INSERT" in self.query(region, "INSERT INTO orders VALUES (1)", "app")

    def start(self, region: int) -> None:
        options = f"-h 127.0.{region + 1}.1 -p {self.port}"
        postgres("pg_ctl", "start", "-D", self.home / str(region), "-l", self.home / "log", "-o", options)

    def stop(self, region: int) -> None:
        postgres("pg_ctl", "stop", "-m", "immediate", "-D", self.home / str(region), check=False)

    def rebuild(self, region: int) -> None:
        self.stop(region)
        shutil.rmtree(self.home / str(region), ignore_errors=True)
        postgres("pg_basebackup", "-RN", "-c", "fast", "-d", self.address(1 - region), "-D", self.home / str(region))
        self.start(region)


class Targets:
    """What the checks probe. The sites' first round is more than a server in Python answers in time."""

    def __init__(self, root: Path) -> None:
        self.flags = root / "failing"
        self.flags.mkdir()
        listen = " ".join(f"listen 127.0.{n}.1:{WEB_PORT} backlog=4096;" for n in (1, 2))
        fail = " ".join(f"if (-e {self.flags}/{it}) {{ return 503; }}" for it in ("$region", "$region-$name"))
        (root / "nginx.conf").write_text(
            f"daemon off; master_process off; pid {root}/nginx.pid; events {{ worker_connections 16000; }} "
            f"http {{ access_log off; keepalive_timeout 0; server {{ {listen} "
            f"location ~ ^/(?<region>.+)/(?<name>.+)/ {{ {fail} return 200; }} }} }}"
        )
        self.process = subprocess.Popen(["nginx", "-e", root / "nginx.log", "-c", root / "nginx.conf"])

    def fail_only(self, *names: str) -> None:
        """Each is a region, such as `fra`, or a service in one, such as `fra-s1`."""
        for flag in self.flags.iterdir():
            flag.unlink()
        for name in names:
            (self.flags / name).touch()


class Web:
    """The hooks and the chat."""

    def __init__(self) -> None:
        self.chat: list[str] = []
        self.hooks: list[float] = []
        threading.Thread(target=lambda: asyncio.run(self.serve()), daemon=True).start()

    async def serve(self) -> None:
        await (await asyncio.start_server(self.answer, "127.0.0.1", WEB_PORT, backlog=4096)).serve_forever()

    async def answer(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            head = (await reader.readuntil(b"\r\n\r\n")).decode().lower().split()
            length = int(head[head.index("content-length:") + 1]) if "content-length:" in head else 0
            body = await reader.readexactly(length)
            if head[:2] == ["post", "/hook"]:
                self.hooks.append(time.monotonic())
                await asyncio.sleep(HOOK_SECONDS)
            elif head[:2] == ["post", "/chat"]:
                self.chat.append(json.loads(body)["text"])
            writer.write(b"HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: 2\r\n\r\n{}")
        except OSError, asyncio.IncompleteReadError:
            pass  # A test of the connection, or a site that was killed.
        writer.close()
