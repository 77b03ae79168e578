"""Loads, searches and updates the table `items`, on Quire and on PostgreSQL with pgvector."""

import argparse
import contextlib
import statistics
import time
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import numpy as np
import psycopg
from harness import GAUGE_SECONDS, Cluster, Failed, wait_until, with_pgvector
from psycopg.adapt import Dumper
from tpch.memory import rest

from .workload import FILTERS, LIMIT, Workload, binary, literal

Figures = Iterator[tuple[str, float]]

INDEX = "items_embedding"
COPY_CHUNK_BYTES = 1 << 20
# Updated rows stay fresh for long enough to be searched, and are then sealed without a minute's wait.
STORAGE_FLAGS = ("--seal-age", "15s")
PEER_SETTINGS = {
    "shared_buffers": "2GB",
    "maintenance_work_mem": "1GB",
    # An iterative scan ends early when it has used this much.
    "work_mem": "64MB",
    "max_wal_size": "8GB",
    # Long vectors lie in the TOAST table, so the table itself can look too small for a parallel build.
    "min_parallel_table_scan_size": 0,
    # A parallel build keeps its graph in shared memory, and /dev/shm is small in containers.
    "dynamic_shared_memory_type": "sysv",
}


@dataclass(frozen=True)
class Parameter:
    """A vector in its binary form."""

    data: bytes


def search(work: Workload, percent: int, vector: str) -> str:
    where = f"WHERE bucket < {percent} " if percent < 100 else ""
    return f"SELECT id FROM items {where}ORDER BY embedding {work.metric.operator} {vector} LIMIT {LIMIT}"


class Session:
    def __init__(self, connection: psycopg.Connection[Any], is_peer: bool) -> None:
        self.connection, self.is_peer = connection, is_peer
        self.run("CREATE EXTENSION IF NOT EXISTS vector")

        class ParameterDumper(Dumper):
            format = psycopg.pq.Format.BINARY
            oid = self.run("SELECT oid FROM pg_type WHERE typname = 'vector'")[0]

            def dump(self, parameter: Parameter) -> bytes:
                return parameter.data

        connection.adapters.register_dumper(Parameter, ParameterDumper)

    def run(self, sql: str, parameter: Parameter | None = None) -> list[Any]:
        """Returns the first column. Only a statement with a parameter is prepared."""
        cursor = self.connection.execute(sql.encode(), parameter and [parameter], prepare=parameter is not None)
        return [row[0] for row in cursor.fetchall()] if cursor.description else []

    def copy(self, table: str, work: Workload, data: bytes) -> None:
        self.run(f"CREATE TABLE {table} (id bigint PRIMARY KEY, bucket int, embedding vector({work.rows.shape[1]}))")
        with self.connection.cursor().copy(f"COPY {table} FROM STDIN (FORMAT binary)".encode()) as copy:
            for first in range(0, len(data), COPY_CHUNK_BYTES):
                copy.write(data[first : first + COPY_CHUNK_BYTES])

    def load(self, work: Workload, seconds_max: float) -> Figures:
        data = work.copy_data(np.arange(len(work.rows)))
        began = time.monotonic()
        self.copy("items", work, data)
        copied = time.monotonic()
        self.run(f"CREATE INDEX {INDEX} ON items USING hnsw (embedding {work.metric.operator_class})")
        if not self.is_peer:
            wait_until("the index is stored", lambda: self.run("SELECT quire_unindexed_rows('items')") == [0], seconds_max)
        ended = time.monotonic()
        yield "Load, s", copied - began
        yield "Load and index, s", ended - began

    def index_size(self, work: Workload) -> Figures:
        yield "Index, % of the vectors", 100 * self.run(f"SELECT pg_relation_size('{INDEX}')")[0] / work.rows.nbytes

    def choose(self, work: Workload, percent: int) -> None:
        """Sets the peer up for a filter, and checks that the search uses the index."""
        if self.is_peer:
            # With a narrow filter its planner may prefer to sort all rows, which is not the scan to compare with.
            self.run(f"SET hnsw.iterative_scan = {'relaxed_order' if percent < 100 else 'off'}; SET enable_sort = off")
        plan = "\n".join(self.run(f"EXPLAIN {search(work, percent, literal(work.queries[0]))}"))
        if INDEX not in plan:
            raise Failed(f"the search does not use the index:\n{plan}")

    def timed(self, work: Workload, percent: int, as_literal: bool = False) -> tuple[float, list[list[int]]]:
        """Runs each query once. Returns the median milliseconds and the answers."""
        statements = [
            (search(work, percent, literal(query)), None) if as_literal else (search(work, percent, "%b"), Parameter(binary(query)))
            for query in work.queries
        ]
        seconds, answers = [], []
        for sql, parameter in statements:
            began = time.perf_counter()
            answers.append(self.run(sql, parameter))
            seconds.append(time.perf_counter() - began)
        return 1000 * statistics.median(seconds), answers

    def searches(self, work: Workload) -> Figures:
        incomplete = 0
        for title, percent in FILTERS.items():
            self.choose(work, percent)
            # The first round fills the caches.
            self.timed(work, percent)
            rounds = {"parameter": self.timed(work, percent), "literal": self.timed(work, percent, as_literal=True)}
            yield f"Recall, {title}", min(work.recall(percent, answers) for _, answers in rounds.values())
            for form, (milliseconds, answers) in rounds.items():
                yield f"Query, {title}, {form}, ms", milliseconds
                incomplete += sum(len(set(answer)) != LIMIT for answer in answers)
        yield "Answers without ten rows", incomplete

    def update(self, work: Workload) -> Workload:
        changed, ids = work.updated()
        self.copy("changes", changed, changed.copy_data(ids))
        self.run("UPDATE items SET embedding = changes.embedding FROM changes WHERE items.id = changes.id")
        self.run("DROP TABLE changes")
        return changed

    def searches_after(self, work: Workload, event: str) -> Figures:
        incomplete = 0
        for title, percent in FILTERS.items():
            self.choose(work, percent)
            milliseconds, answers = self.timed(work, percent)
            incomplete += sum(len(set(answer)) != LIMIT for answer in answers)
            yield f"Recall after the {event}, {title}", work.recall(percent, answers)
            yield f"Query after the {event}, {title}, ms", milliseconds
        yield f"Answers without ten rows after the {event}", incomplete


@contextlib.contextmanager
def connected(url: str, is_peer: bool = False) -> Iterator[Session]:
    with psycopg.connect(url, autocommit=True, sslmode="disable") as connection:
        yield Session(connection, is_peer)


def first_queries(cluster: Cluster, work: Workload) -> Figures:
    """Starts a compute node without a cache for each filter. All that the node fetches from its start on is counted."""
    for title, percent in FILTERS.items():
        cluster.replace_compute()
        with connected(cluster.url) as session:
            session.run(search(work, percent, "%b"), Parameter(binary(work.queries[0])))
        metrics = cluster.compute.metrics()
        fetched = metrics.total("quire_cache_remote_bytes_total", cache="compute") + metrics.total("quire_client_scan_bytes_total")
        yield f"First query of a new node, {title}, MB", fetched / 1e6


def settle(cluster: Cluster, seconds_max: float) -> None:
    cluster.wait_sealed(seconds_max)
    rest(cluster.pids, seconds_max)


def quire(args: argparse.Namespace, name: str, work: Workload, only_searches: bool = False) -> Figures:
    folder, logs = args.work / name, args.logs / name
    folder.mkdir()
    logs.mkdir(exist_ok=True)
    with Cluster(args.quire, folder, logs, storage_flags=STORAGE_FLAGS) as cluster:
        with connected(cluster.url) as session:
            yield from session.load(work, args.timeout)
            time.sleep(GAUGE_SECONDS)
            # Rows in no segment need no index yet, so their share of the work is missing from the time.
            yield "Rows that the load left in no segment", cluster.storage_metrics().largest("quire_storage_delta_rows")
            settle(cluster, args.timeout)
            yield from session.index_size(work)
            yield from session.searches(work)
        if only_searches:
            return
        yield from first_queries(cluster, work)
        if "update" not in args.skip:
            with connected(cluster.url) as session:
                changed = session.update(work)
                yield from session.searches_after(changed, "update")
                settle(cluster, args.timeout)
                yield from session.searches_after(changed, "seal")


def peer(args: argparse.Namespace, name: str, work: Workload) -> Figures:
    folder, logs = args.work / f"{name}-pgvector", args.logs / name
    folder.mkdir()
    logs.mkdir(exist_ok=True)
    # Root runs the server as the user postgres.
    args.work.chmod(0o711)
    settings = PEER_SETTINGS | {"max_parallel_maintenance_workers": args.threads}
    with with_pgvector(folder, logs, settings) as server, connected(server.url, is_peer=True) as session:
        yield from session.load(work, args.timeout)
        session.run("VACUUM ANALYZE items")
        session.run("CHECKPOINT")
        yield from session.index_size(work)
        yield from session.searches(work)
        if not {"update", "peer-update"} & set(args.skip):
            yield from session.searches_after(session.update(work), "update")
