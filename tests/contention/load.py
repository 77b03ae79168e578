"""What the parts share: their sizes, connections, and clients that run in threads."""

import contextlib
import math
import random
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass

import psycopg
from harness import Cluster, Connection, Failed, row, wait_until

CLIENTS = 8
DEADLOCK = "40P01"
# A statement or a wait that takes longer hangs. The large statements take minutes.
PATIENCE_SECONDS = 3600

# Runs one transaction, and names what it has done.
Transaction = Callable[[Connection, random.Random], str]


@dataclass
class Load:
    cluster: Cluster
    urls: list[str]
    seconds: int
    # Of the large UPDATE and DELETE.
    rows: int
    # The share of their full size that all other tables have.
    scale: float
    # Whether `overload` fails for its figures of time and memory.
    is_timed: bool
    seed: int

    def scaled(self, rows: int, least: int = 1) -> int:
        return max(least, round(rows * self.scale))

    def connect(self, client: int = 0) -> Connection:
        """Clients take the nodes in turn."""
        options = f"-c statement_timeout={PATIENCE_SECONDS}s"
        return psycopg.connect(self.urls[client % len(self.urls)], autocommit=True, options=options)

    def execute(self, *statements: str) -> None:
        with self.connect() as connection:
            for statement in statements:
                connection.execute(statement)

    def expect(self, query: str, *expected: object) -> None:
        """Every node has to answer the query with this row."""
        for node in range(len(self.urls)):
            with self.connect(node) as connection:
                if (found := row(connection, query)) != expected:
                    raise Failed(f"node {node + 1} answers {found} instead of {expected}: {query}")


class Clients:
    """Clients that run transactions until they are stopped. Any error but one of `tolerated` fails the part."""

    def __init__(self, load: Load, transaction: Transaction, tolerated: tuple[str, ...], count: int) -> None:
        self.load, self.transaction, self.tolerated = load, transaction, tolerated
        self.counts: list[Counter[str]] = [Counter() for _ in range(count)]
        self.ended = [0] * count
        self.stopped = threading.Event()
        self.futures: list[Future[None]] = []

    def work(self, client: int) -> None:
        draws = random.Random(f"{self.load.seed} {client}")
        with self.load.connect(client) as connection:
            while not self.stopped.is_set():
                try:
                    self.counts[client][self.transaction(connection, draws)] += 1
                except psycopg.Error as error:
                    if error.sqlstate not in self.tolerated:
                        raise Failed(f"client {client} gets {error.sqlstate}: {error}") from error
                    self.counts[client][str(error.sqlstate)] += 1
                self.ended[client] += 1

    def until(self, what: str, condition: Callable[[], bool], seconds_max: float) -> None:
        """Raises the first error of a client, if there is one meanwhile."""

        def holds() -> bool:
            for future in filter(Future.done, self.futures):
                future.result()
            return condition()

        wait_until(what, holds, seconds_max)

    def wait_seconds(self, seconds: float) -> None:
        end = time.monotonic() + seconds
        self.until("the time has passed", lambda: time.monotonic() >= end, math.inf)

    def wait_for_each(self) -> None:
        """Until each client has ended its transaction under way, and one more."""
        before = list(self.ended)
        self.until("each client goes on", lambda: all(now >= then + 2 for now, then in zip(self.ended, before, strict=True)), PATIENCE_SECONDS)

    def total(self) -> Counter[str]:
        """Transactions by their names, and errors by SQLSTATE. For clients that have stopped."""
        return sum(self.counts, Counter())


@contextlib.contextmanager
def running_clients(load: Load, transaction: Transaction, *tolerated: str, count: int = CLIENTS) -> Iterator[Clients]:
    clients = Clients(load, transaction, tolerated, count)
    with ThreadPoolExecutor(count) as threads:
        clients.futures = [threads.submit(clients.work, client) for client in range(count)]
        try:
            yield clients
        finally:
            clients.stopped.set()
    for future in clients.futures:
        future.result()
