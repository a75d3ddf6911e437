"""Stores orders through psycopg and SQLAlchemy, with their default settings.

Arguments: HOSTS FIRST_ORDER. Prints "ORDER SERVER SENT ACKNOWLEDGED" for each commit.
"""

import itertools
import sys
import threading
import time
from collections.abc import Iterator

from sqlalchemy import Engine, create_engine, text
from sqlalchemy.exc import SQLAlchemyError

THREADS = 3
INTERVAL = 0.5
INSERT = text("INSERT INTO orders VALUES (:order) RETURNING host(inet_server_addr())")


def keep_ordering(pool: Engine, orders: Iterator[int]) -> None:
    for order in orders:
        time.sleep(INTERVAL)
        sent = time.monotonic()
        try:
            with pool.begin() as connection:
                server = connection.scalar(INSERT, {"order": order})
        except SQLAlchemyError as error:
            print(error, file=sys.stderr)
            continue
        # One call, so that the lines of several threads do not mix.
        sys.stdout.write(f"{order} {server} {sent} {time.monotonic()}\n")


def main(hosts: str, first_order: str) -> None:
    options = {"host": hosts, "target_session_attrs": "read-write"}
    pool = create_engine("postgresql+psycopg://app@/postgres", connect_args=options)
    orders = itertools.count(int(first_order))
    for _ in range(THREADS):
        threading.Thread(target=keep_ordering, args=(pool, orders)).start()


if __name__ == "__main__":
    main(*sys.argv[1:])
