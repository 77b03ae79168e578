"""The compute nodes of one group, a process each and without a cache on disk, and a session on the first: the coordinator."""

import argparse
import contextlib
import signal
import time
from collections.abc import Iterator, Sequence
from typing import Any

import psycopg
from harness import COLD, PATIENCE_SECONDS, QUIET, Cluster, Compute, Metrics, page, since, start_together, wait_until
from tpch.compare import Row, canonical
from tpch.memory import processor_seconds

from .quota import Quota, Share, quota

DISTRIBUTED = "quire_distributed_queries_total"
FALLBACKS = "quire_distributed_fallbacks_total"
TASKS = "quire_distributed_tasks_total"
PAGE_BYTES = "quire_client_page_bytes_total"
SCAN_BYTES = "quire_client_scan_bytes_total"


def moved_bytes(before: Metrics, now: Metrics) -> int:
    """From storage: pages, and rows that it has filtered."""
    return since(before, now, PAGE_BYTES) + since(before, now, SCAN_BYTES)


def said(error: psycopg.Error) -> str:
    return f"{error.sqlstate or 'no answer'}: {error}"


def member(storage: Cluster, group: str, name: str, *flags: object) -> Compute:
    node = Compute(storage.quire, storage.storage_addresses, storage.logs / f"{name}.log", "--group", group, "--node-name", name, *flags)
    node.env |= QUIET | COLD
    node.stop_signal = signal.SIGINT
    return node


class Team:
    connection: psycopg.Connection[tuple[Any, ...]]

    def __init__(self, nodes: list[Compute]) -> None:
        self.nodes = nodes
        self.names = [node.name for node in nodes]
        self.quotas: list[Quota] = []

    @property
    def url(self) -> str:
        return self.nodes[0].url

    def is_complete(self) -> bool:
        """Whether the coordinator knows all the others."""
        listed = self.connection.execute("SELECT name FROM quire_nodes").fetchall()
        return set(self.names[1:]) <= {name for (name,) in listed}

    def choose(self, distribute: str, pushdown: str, partitions: int = 0) -> None:
        self.connection.execute(f"SET quire.distribute = '{distribute}'")
        self.connection.execute(f"SET quire.pushdown = '{pushdown}'")
        self.connection.execute(f"SET quire.target_partitions = {partitions}")

    def run(self, sql: str) -> tuple[float, list[Row]]:
        """Milliseconds until libpq has all rows, and the rows."""
        began = time.perf_counter()
        cursor = self.connection.execute(sql)
        milliseconds = (time.perf_counter() - began) * 1e3
        return milliseconds, [tuple(map(canonical, row)) for row in cursor.fetchall()]

    def metrics(self, *nodes: int) -> Metrics:
        """Of these nodes, or else of all."""
        return Metrics.of(page(f"http://{self.nodes[node].http}/metrics") for node in nodes or range(len(self.nodes)))

    def processor_ms(self) -> float:
        return sum(processor_seconds(node.pid) for node in self.nodes) * 1e3

    def limit(self, share: Share) -> None:
        for one in self.quotas:
            one.limit(share)


@contextlib.contextmanager
def team(
    args: argparse.Namespace, storage: Cluster, group: str, count: int, share: Share | None = None, flags: Sequence[str] = ()
) -> Iterator[Team]:
    """New processes, so their caches are empty. Each gets the share, if there is one."""
    made = Team([member(storage, group, f"{group}-{node + 1}", *flags) for node in range(count)])
    with contextlib.ExitStack() as stack:
        for node in made.nodes:
            if share:
                made.quotas.append(stack.enter_context(quota(node.name, share)))
                node.command = made.quotas[-1].around(node.command)
            stack.callback(node.stop)
        start_together(made.nodes)
        made.connection = psycopg.connect(made.url, autocommit=True, prepare_threshold=None, connect_timeout=PATIENCE_SECONDS)
        stack.callback(made.connection.close)
        made.connection.execute(f"SET statement_timeout = {round(args.timeout * 1e3)}")
        wait_until(f"the nodes of {group} find each other", made.is_complete)
        yield made
