#!/usr/bin/env python3
"""An example of a custom Pointsman agent for Kafka: runs `exec` stages on the host where it is started.

    pip install confluent-kafka
    python3 kafka-agent.py 127.0.0.1:9092 pointsman.calls http://127.0.0.1:2379
    pointsman agent test --bus bus.yaml

It needs Python 3.15 and GNU `timeout`. Restart it after you add partitions. For production, add TLS, logins and
further etcd endpoints. docs/how-to/run-remote-agents.md describes the protocol.
"""

import hashlib
import json
import logging
import os
import socket
import subprocess
import sys
import time
from base64 import b64decode, b64encode
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from datetime import UTC, datetime, timedelta
from http.client import HTTPException
from threading import Event, Thread
from typing import Any
from urllib.error import HTTPError
from urllib.request import urlopen

from confluent_kafka import OFFSET_BEGINNING, Consumer, TopicPartition

Json = dict[str, Any]

BROKERS, TOPIC, ETCD = sys.argv[1:]
PREFIX = "/pointsman-agents/"
NAME = f"{socket.gethostname()}-{os.urandom(4).hex()}"


def perform(call: Json, seconds: float) -> Json:
    """Applies or observes a stage, and returns the outcome. Replace this with your own action."""
    program, applies = call["op"].get("exec"), call["act"] == "apply"
    if not program or not all("plain" in text for text in program["env"].values()):
        reason = "this agent only runs programs, and reads no secrets"
        return {"not_applied": {"reason": reason, "retry": "never"}} if applies else {"unknown": {"reason": reason}}
    argv = program["argv" if applies else "observe"]
    if not argv:
        return {"unknown": {"reason": "the stage has no `observe` command"}}
    env = {"PATH": os.defpath} | {name: text["plain"] for name, text in program["env"].items()}
    # `timeout` enforces the deadline even if this agent is killed.
    status = subprocess.run(["timeout", "--signal=KILL", str(seconds), *argv], env=env).returncode
    if status == 0:
        return {"applied": {"detail": "done"}}
    if retry := ({75: "backoff", 78: "never"} if applies else {1: "backoff"}).get(status):
        return {"not_applied": {"reason": f"exit status {status}", "retry": retry}}
    return {"unknown": {"reason": f"exit status {status}"}}


def etcd(path: str, request: Json) -> Json:
    """Sends a request to etcd's JSON gateway, and retries until it succeeds."""
    while True:
        try:
            with urlopen(f"{ETCD}/v3/{path}", json.dumps(request).encode(), timeout=2) as response:
                return dict(json.load(response))
        except (OSError, HTTPException) as error:
            if isinstance(error, HTTPError) and error.code == 404:
                raise  # The lease has expired, so a retry cannot succeed.
            logging.warning("etcd: %s failed: %s", path, error)
            time.sleep(0.5)


def encode(key: str) -> str:
    return b64encode((PREFIX + key).encode()).decode()


def put(key: str, value: object, lease: int) -> Json:
    encoded = b64encode(json.dumps(value).encode()).decode()
    return {"request_put": {"key": encode(key), "value": encoded, "lease": str(lease)}}


def transact(revisions: dict[str, int], *changes: Json) -> int | None:
    """Makes the changes if the keys have these revisions (0: absent). Returns the new revision, or else None."""
    compare = [{"key": encode(key), "target": "MOD", "mod_revision": str(n)} for key, n in revisions.items()]
    response = etcd("kv/txn", {"compare": compare, "success": changes})
    return int(response["header"]["revision"]) if response.get("succeeded") else None


def read(stage: str) -> tuple[Json, dict[str, int]]:
    """Returns the values and the revisions of a stage's keys."""
    values, revisions = {}, {f"{stage}/{name}": 0 for name in ("request", "started", "lock", "result")}
    for pair in etcd("kv/range", {"key": encode(f"{stage}/"), "range_end": encode(f"{stage}0")}).get("kvs", []):
        key = b64decode(pair["key"]).decode().removeprefix(PREFIX)
        values[key.removeprefix(f"{stage}/")] = json.loads(b64decode(pair["value"]))
        revisions[key] = int(pair["mod_revision"])
    return values, revisions


@contextmanager
def renewed_lease() -> Iterator[tuple[int, Event]]:
    """Yields a lease that is renewed until the block ends, and an event that is set if the lease expires."""
    lease, ended = etcd("lease/grant", {"TTL": 5})["ID"], Event()

    def renew() -> None:
        while not ended.wait(1):
            result = etcd("lease/keepalive", {"ID": lease}).get("result")
            if result and "TTL" not in result:
                ended.set()

    Thread(target=renew, daemon=True).start()
    try:
        yield int(lease), ended
    finally:
        ended.set()


def seconds_until(timestamp: str) -> float:
    return (datetime.fromisoformat(timestamp) - datetime.now(UTC)).total_seconds()


def token(value: Json) -> tuple[int, int]:
    return value["token"]["epoch"], value["token"]["index"]


def is_pending(call: Json, digest: str, keys: Json) -> bool:
    """Whether the daemon waits for this call, and no agent has taken it."""
    request, started, result = keys.get("request"), keys.get("started"), keys.get("result")
    if not request or not request["open"] or (token(request), request["digest"]) != (token(call), digest):
        return False
    answered = result and ("applied" in result["outcome"] or token(result) == token(call))
    claimed = "lock" in keys or (started and token(started) == token(call))
    return not answered and not claimed and seconds_until(request["deadline"]) > 0


def may_still_run(keys: Json) -> bool:
    """Whether an earlier call may be running, although its agent has lost the lock."""
    started, result = keys.get("started"), keys.get("result")
    if not started or seconds_until(started["until"]) <= 0:
        return False
    if not result or token(result) < token(started):
        return True
    return token(result) > token(started) and "unknown" in result["outcome"]


def take(body: bytes) -> None:
    """Performs a call at most once, even if its record is repeated, late or read by several agents."""
    call = json.loads(body)
    stage, author = f"calls/{call['execution']}/{call['stage']}", {"agent": NAME, "token": call["token"]}

    def run(request: Json) -> Json:
        seconds = seconds_until(request["deadline"])
        outcome = perform(call, seconds) if seconds > 0 else {"unknown": {"reason": "the deadline has passed"}}
        logging.info("%s: %s: %s", stage, call["act"], outcome)
        return put(f"{stage}/result", author | {"outcome": outcome}, request["lease"])

    while True:
        keys, revisions = read(stage)
        if not is_pending(call, hashlib.sha256(body).hexdigest(), keys):
            logging.info("%s is ignored", stage)
            return
        if may_still_run(keys):
            time.sleep(0.5)
            continue
        request = keys["request"]
        if call["act"] == "observe":
            transact(revisions, run(request))
            return
        until = datetime.fromisoformat(request["deadline"]) + timedelta(seconds=1)
        started = put(f"{stage}/started", author | {"until": until.isoformat()}, request["lease"])
        with renewed_lease() as (lease, _):
            if claim := transact(revisions, started, put(f"{stage}/lock", NAME, lease)):
                unlock = {"request_delete_range": {"key": encode(f"{stage}/lock")}}
                transact({f"{stage}/started": claim}, run(request), unlock)
                return


def register() -> None:
    while True:
        with suppress(HTTPError), renewed_lease() as (lease, expired):
            transact({}, put(f"agents/{TOPIC}/{NAME}", {}, lease))
            expired.wait()


def main() -> None:
    logging.basicConfig(level=logging.INFO)
    # The library requires a group, but `assign` does not join it: every agent reads every record.
    options: Json = {"group.id": "pointsman-agents", "enable.auto.commit": False, "auto.offset.reset": "earliest"}
    consumer = Consumer({"bootstrap.servers": BROKERS} | options)
    topic = consumer.list_topics(TOPIC).topics[TOPIC]
    if topic.error:
        sys.exit(f"cannot read topic `{TOPIC}`: {topic.error}")
    consumer.assign([TopicPartition(TOPIC, number, OFFSET_BEGINNING) for number in topic.partitions])
    Thread(target=register, daemon=True).start()
    while True:
        if (record := consumer.poll(1)) is None:
            continue
        headers: Json = dict(record.headers() or [])
        try:
            if headers["ce_type"] == b"pointsman.call.v1" and seconds_until(headers["ce_expirytime"].decode()) > 0:
                # An exception, such as for invalid JSON, ends only this thread.
                Thread(target=take, args=[record.value()], daemon=True).start()
        except Exception as error:
            logging.warning("record %s is skipped: %r", record.offset(), record.error() or error)


if __name__ == "__main__":
    main()
