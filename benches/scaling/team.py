"""The compute nodes of one group, a process each and without a cache on disk, and a session on the first: the coordinator."""

import argparse
import contextlib
import os
import signal
import time
from collections.abc import Callable, Iterator, Sequence
from typing import Any

import psycopg
from harness.servers import POLL_SECONDS, Cluster, Metrics, Process, Unfit, free_ports, page, since
from tpch.compare import Row, canonical
from tpch.memory import processor_seconds

from .quota import Quota, Share, quota

# What takes longer hangs, also on a slow and busy machine.
PATIENCE_SECONDS = 120
# The default, without a line for each statement.
LOG = "info,quire::statement=off,openraft=error,foyer=error"

DISTRIBUTED = "quire_distributed_queries_total"
FALLBACKS = "quire_distributed_fallbacks_total"
TASKS = "quire_distributed_tasks_total"
PAGE_BYTES = "quire_client_page_bytes_total"
SCAN_BYTES = "quire_client_scan_bytes_total"


def wait_until(what: str, condition: Callable[[], bool]) -> None:
    end = time.monotonic() + PATIENCE_SECONDS
    while not condition():
        if time.monotonic() > end:
            raise Unfit(f"not within {PATIENCE_SECONDS} s: {what}")
        time.sleep(POLL_SECONDS)


def moved_bytes(before: Metrics, now: Metrics) -> int:
    """From storage: pages, and rows that it has filtered."""
    return since(before, now, PAGE_BYTES) + since(before, now, SCAN_BYTES)


def said(error: psycopg.Error) -> str:
    return f"{error.sqlstate or 'no answer'}: {error}"


class Team:
    connection: psycopg.Connection[tuple[Any, ...]]

    def __init__(self, group: str, count: int) -> None:
        self.group, self.port = group, free_ports(2 * count)
        self.names = [f"{group}-{node + 1}" for node in range(count)]
        self.nodes: list[Process] = []
        self.quotas: list[Quota] = []

    def address(self, node: int) -> str:
        return f"127.0.0.1:{self.port + 2 * node}"

    def http(self, node: int) -> str:
        return f"127.0.0.1:{self.port + 2 * node + 1}"

    @property
    def url(self) -> str:
        return f"postgres://quire@{self.address(0)}/quire"

    def command(self, storage: Cluster, node: int) -> list[str]:
        command = [str(storage.quire), "compute", "--storage", storage.storage_addresses, "--group", self.group]
        return [*command, "--node-name", self.names[node], "--listen", self.address(node), "--http", self.http(node)]

    def start(self, *nodes: int) -> None:
        for node in nodes:
            self.nodes[node].start()
        for node in nodes:
            self.nodes[node].wait_for(f"http://{self.http(node)}/readyz")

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
        return Metrics.of(page(f"http://{self.http(node)}/metrics") for node in nodes or range(len(self.nodes)))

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
    made, env = Team(group, count), {"QUIRE_LOG": os.environ.get("QUIRE_LOG", LOG)}
    with contextlib.ExitStack() as stack:
        for node, name in enumerate(made.names):
            command = [*made.command(storage, node), *flags]
            if share:
                made.quotas.append(stack.enter_context(quota(name, share)))
                command = made.quotas[node].around(command)
            made.nodes.append(Process(name, args.logs / f"{name}.log", command, env, stop_signal=signal.SIGINT))
            stack.callback(made.nodes[node].stop)
        made.start(*range(count))
        made.connection = psycopg.connect(made.url, autocommit=True, prepare_threshold=None, connect_timeout=PATIENCE_SECONDS)
        stack.callback(made.connection.close)
        made.connection.execute(f"SET statement_timeout = {round(args.timeout * 1e3)}")
        wait_until(f"the nodes of {group} find each other", made.is_complete)
        yield made
