"""Redis with two servers and three Sentinels in each region. All replicas follow the primary directly."""

import re
from textwrap import dedent

from commands import in_parallel, until
from evidence import Role
from hosts import Host
from layouts import DATABASES, SECOND_SERVERS, VOTERS, WRITER, Node
from protocols import PASSWORD, RedisSession
from systems import IMPATIENTLY, System

CLIENT = f"REDISCLI_AUTH={PASSWORD} {IMPATIENTLY} redis-cli -e"
SETTINGS = "/etc/redis/redis.conf"
SENTINEL_PORT = 26379
COMMON_SETTINGS = f"dir /var/lib/redis\nprotected-mode no\nrequirepass {PASSWORD}\n"
DURABILITY_SETTINGS = ("appendonly", "appendfsync", "min-replicas-to-write")


class RedisSentinel(System):
    name = "redis-sentinel"
    session = RedisSession
    servers = (*DATABASES.values(), *SECOND_SERVERS.values())
    voters = tuple(VOTERS.values())
    elects = True
    logs_transactions = False

    def start(self) -> None:
        in_parallel(self._start_server, self.server_hosts)
        until("the replicas to synchronise", self.is_replicating)

        sentinels = [self.hosts[node] for node in self.servers + self.voters]
        in_parallel(self._start_sentinel, sentinels)
        monitoring = [host for host in sentinels if host.node.place is WRITER.place]
        question = f"{CLIENT} -p {SENTINEL_PORT} SENTINEL CKQUORUM shop"
        until("the Sentinels to meet", lambda: all("3 usable" in host.shell(question) for host in monitoring))

    def _start_server(self, host: Host) -> None:
        settings = f"{COMMON_SETTINGS}masterauth {PASSWORD}\nappendonly yes\nenable-protected-configs yes\n"
        if host.node != WRITER:
            settings += f"replicaof {self.host_name(WRITER)} {self.session.port}\n"
        host.write(SETTINGS, settings)
        host.shell("systemctl enable --now redis-server")

    def _start_sentinel(self, host: Host) -> None:
        """docs/how-to/fail-over-redis.md. Only the Sentinels in the writer's region monitor it."""
        monitor = f"""\
            sentinel monitor shop {self.host_name(WRITER)} {self.session.port} 2
            sentinel auth-pass shop {PASSWORD}
            sentinel down-after-milliseconds shop 5000
            """
        settings = COMMON_SETTINGS + (dedent(monitor) if host.node.place is WRITER.place else "")
        host.write("/etc/redis/sentinel.conf", settings)
        host.shell("systemctl enable --now redis-sentinel")

    def host_name(self, server: Node) -> str:
        """By default, Sentinel accepts only addresses."""
        return server.address

    def init_options(self) -> list[str]:
        return [f"--sentinel {it.place.value}={it.address}:{SENTINEL_PORT}" for it in self.servers + self.voters]

    def orders(self, server: Node) -> set[int]:
        return set(map(int, self.hosts[server].shell(f"{CLIENT} SMEMBERS orders").split()))

    def role(self, server: Node) -> Role:
        host = self.hosts[server]
        fields = dict(re.findall(r"^(\w+):(\S+)", host.shell(f"{CLIENT} INFO replication"), re.MULTILINE))
        words = host.shell(f"{CLIENT} CONFIG GET {' '.join(DURABILITY_SETTINGS)}").split()
        return Role(
            is_writer=fields["role"] == "master",
            upstream=self.name_of(fields["master_host"]) if fields.get("master_link_status") == "up" else None,
            durability=dict(zip(words[::2], words[1::2], strict=True)),
        )
