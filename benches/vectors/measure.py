"""Loads, searches and updates a table of vectors, on Quire and on PostgreSQL with pgvector."""

import argparse
import contextlib
import itertools
import pathlib
import re
import statistics
import time
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Any

import psycopg
from harness import GAUGE_SECONDS, Cluster, Failed, wait_until, with_pgvector
from psycopg.adapt import Dumper
from tpch.memory import rest

from .report import Figures
from .streamed import Streamed
from .workload import COPY_HEADER, COPY_TRAILER, FILTERS, LIMIT, Workload, binary, literal

Work = Workload | Streamed

PAGES = 4
PAGED_SEARCHES_MAX = 50
PARTITIONS = 4
# Two tables that are compared take turns so often, so that a slow moment of the machine hits both.
TURNS = 3
# So many rounds of new queries visit most of the thousand clusters.
NEW_ROUNDS = 20
# From pgvector's default to its maximum.
EF_SEARCHES = (40, 50, 60, 80, 100, 125, 150, 200, 250, 300, 400, 500, 700, 1000)
COPY_CHUNK_BYTES = 1 << 20
# Updated rows stay fresh for long enough to be searched, and are then sealed without a minute's wait.
STORAGE_FLAGS = ("--seal-age", "15s")
PEER_SETTINGS = {
    "shared_buffers": "2GB",
    # The graph of a million vectors takes about half of this.
    "maintenance_work_mem": "2GB",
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


def copy_in(connection: psycopg.Connection[Any], statement: str, chunks: Iterable[bytes]) -> None:
    with connection.cursor().copy(statement.encode()) as copy:
        for chunk in chunks:
            for first in range(0, len(chunk), COPY_CHUNK_BYTES):
                copy.write(chunk[first : first + COPY_CHUNK_BYTES])


class Session:
    def __init__(self, connection: psycopg.Connection[Any], is_peer: bool, partitions: int) -> None:
        self.connection = connection
        self.is_peer = is_peer
        self.table = "parts" if partitions else "items"
        self.partitions = [f"parts_{number}" for number in range(partitions)]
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

    def search(self, work: Work, percent: int, vector: str) -> str:
        where = f"WHERE bucket < {percent} " if percent < 100 else ""
        return f"SELECT id FROM {self.table} {where}ORDER BY embedding {work.metric.operator} {vector} LIMIT {LIMIT}"

    def create(self, table: str, work: Work, clause: str = "") -> None:
        self.run(f"CREATE TABLE {table} (id bigint PRIMARY KEY, bucket int, embedding vector({work.queries.shape[1]})) {clause}")

    def copy(self, table: str, chunks: Iterable[bytes]) -> None:
        copy_in(self.connection, f"COPY {table} FROM STDIN (FORMAT binary)", itertools.chain([COPY_HEADER], chunks, [COPY_TRAILER]))

    def wait_indexed(self, seconds_max: float) -> None:
        unindexed = " + ".join(f"quire_unindexed_rows('{table}')" for table in self.partitions or [self.table])
        wait_until("the index is stored", lambda: self.run(f"SELECT {unindexed}") == [0], seconds_max)

    def load(self, work: Work, seconds_max: float) -> dict[str, float]:
        index = f"CREATE INDEX {self.table}_embedding ON {self.table} USING hnsw (embedding {work.metric.operator_class})"
        # Each system gets a large load in the order that its manual recommends.
        is_index_first = isinstance(work, Streamed) and not self.is_peer
        chunks = work.copy_chunks()
        began = time.monotonic()
        self.create(self.table, work, "PARTITION BY RANGE (id)" if self.partitions else "")
        for number, partition in enumerate(self.partitions):
            first, end = (work.count * place // len(self.partitions) for place in (number, number + 1))
            self.run(f"CREATE TABLE {partition} PARTITION OF {self.table} FOR VALUES FROM ({first}) TO ({end})")
        if is_index_first:
            self.run(index)
        self.copy(self.table, chunks)
        copied = time.monotonic()
        if not is_index_first:
            self.run(index)
        if not self.is_peer:
            self.wait_indexed(seconds_max)
        return {"Load, s": copied - began, "Load and index, s": time.monotonic() - began}

    def index_size(self, work: Work) -> Figures:
        [size] = self.run(f"SELECT pg_relation_size('{self.table}_embedding')")
        yield "Index, % of the vectors", 100 * size / (work.count * work.queries[0].nbytes)

    def choose(self, work: Work, percent: int) -> None:
        """Sets the peer up for a filter, and checks that the search uses the index."""
        if self.is_peer:
            # With a narrow filter its planner may prefer to sort all rows, which is not the scan to compare with.
            self.run(f"SET hnsw.iterative_scan = {'relaxed_order' if percent < 100 else 'off'}; SET enable_sort = off")
        plan = "\n".join(self.run(f"EXPLAIN {self.search(work, percent, literal(work.queries[0]))}"))
        # The index of a partition is named after the partition.
        if not re.search(rf"{self.table}(_\d+)?_embedding", plan):
            raise Failed(f"the search does not use the index:\n{plan}")

    def timed(self, work: Work, percent: int, as_literal: bool = False) -> tuple[float, list[list[int]]]:
        """Runs each query once. Returns the median milliseconds and the answers."""
        statements = [
            (self.search(work, percent, literal(query)), None)
            if as_literal
            else (self.search(work, percent, "%b"), Parameter(binary(query)))
            for query in work.queries
        ]
        seconds, answers = [], []
        for sql, parameter in statements:
            began = time.perf_counter()
            answers.append(self.run(sql, parameter))
            seconds.append(time.perf_counter() - began)
        return 1000 * statistics.median(seconds), answers

    def searches(self, work: Work) -> Figures:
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

    def new_searches(self, work: Streamed) -> Figures:
        """Times queries that were never asked. Unlike repeated ones, they need vectors that no earlier query has left in a cache."""
        self.choose(work, 100)
        rounds = [self.timed(work.with_other_queries(number), 100)[0] for number in range(NEW_ROUNDS)]
        yield "New queries, first round, ms", rounds[0]
        yield "New queries, last round, ms", rounds[-1]

    def pages(self, work: Work) -> Figures:
        self.choose(work, 100)
        pages = [f"{self.search(work, 100, '%b')} OFFSET {page * LIMIT}" for page in range(PAGES)]
        queries = (Parameter(binary(query)) for query in work.queries[:PAGED_SEARCHES_MAX])
        yield "Fewest different rows on four pages", min(len({row for page in pages for row in self.run(page, query)}) for query in queries)

    def at_recall(self, work: Work, wanted: float) -> Figures:
        """Raises the peer's `hnsw.ef_search` until its recall without a filter is the wanted one, or as far as it goes."""
        self.choose(work, 100)
        for ef_search in EF_SEARCHES:
            self.run(f"SET hnsw.ef_search = {ef_search}")
            recall = work.recall(100, self.timed(work, 100)[1])
            if recall >= wanted:
                break
        yield "Same recall: hnsw.ef_search", ef_search
        yield "Same recall: recall", recall
        yield "Same recall: query, ms", self.timed(work, 100)[0]
        self.run("RESET hnsw.ef_search")

    def in_turns(self, other: "Session", work: Work, percent: int) -> tuple[float, float]:
        """Returns the milliseconds of a query in this session and in the other."""
        for session in (self, other):
            session.choose(work, percent)
            session.timed(work, percent)
        turns = [[session.timed(work, percent)[0] for session in (self, other)] for _ in range(TURNS)]
        return statistics.median(turn[0] for turn in turns), statistics.median(turn[1] for turn in turns)

    def update(self, work: Workload) -> Workload:
        changed, ids = work.updated()
        self.create("changes", changed)
        self.copy("changes", [changed.copy_data(ids)])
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
def connected(url: str, is_peer: bool = False, partitions: int = 0) -> Iterator[Session]:
    with psycopg.connect(url, autocommit=True, sslmode="disable") as connection:
        yield Session(connection, is_peer, partitions)


def first_queries(cluster: Cluster, work: Work) -> Figures:
    """Starts a compute node without a cache for each filter. All that the node fetches from its start on is counted."""
    for title, percent in FILTERS.items():
        cluster.replace_compute()
        with connected(cluster.url) as session:
            session.run(session.search(work, percent, "%b"), Parameter(binary(work.queries[0])))
        metrics = cluster.compute.metrics()
        fetched = metrics.total("quire_cache_remote_bytes_total", cache="compute") + metrics.total("quire_client_scan_bytes_total")
        yield f"First query of a new node, {title}, MB", fetched / 1e6


def settle(cluster: Cluster, session: Session, seconds_max: float) -> None:
    cluster.wait_sealed(seconds_max)
    session.wait_indexed(seconds_max)
    rest(cluster.pids, seconds_max)


def folders(args: argparse.Namespace, name: str) -> tuple[pathlib.Path, pathlib.Path]:
    """Makes the folders for a server's data and for its logs."""
    (args.work / name).mkdir()
    (args.logs / name).mkdir(exist_ok=True)
    return args.work / name, args.logs / name


def beside_before(args: argparse.Namespace, name: str, now: Session, work: Work) -> Figures:
    with Cluster(args.before, *folders(args, f"{name}-before"), storage_flags=STORAGE_FLAGS) as cluster, connected(cluster.url) as before:
        before.load(work, args.timeout)
        settle(cluster, before, args.timeout)
        for title, percent in FILTERS.items():
            own, earlier = now.in_turns(before, work, percent)
            yield f"Earlier program, {title}, ms", earlier
            yield f"Time as a multiple of the earlier program's, {title}", own / earlier


def in_partitions(cluster: Cluster, plain: Session, work: Work, seconds_max: float) -> Figures:
    with connected(cluster.url, partitions=PARTITIONS) as session:
        session.load(work, seconds_max)
        settle(cluster, session, seconds_max)
        for title, percent in FILTERS.items():
            own, whole = session.in_turns(plain, work, percent)
            yield f"Recall in four partitions, {title}", work.recall(percent, session.timed(work, percent)[1])
            yield f"Query in four partitions, {title}, ms", own
            yield f"Four partitions as a multiple of the plain table's time, {title}", own / whole


def quire(args: argparse.Namespace, name: str, work: Work, parts: set[str]) -> Figures:
    """Measures the load and the searches, which all other parts need, and then those of `parts`."""
    with Cluster(args.quire, *folders(args, name), storage_flags=STORAGE_FLAGS) as cluster:
        with connected(cluster.url) as session:
            yield from session.load(work, args.timeout).items()
            time.sleep(GAUGE_SECONDS)
            # Rows in no segment need no index yet, so their share of the work is missing from the time.
            yield "Rows that the load left in no segment", cluster.storage_metrics().largest("quire_storage_delta_rows")
            settle(cluster, session, args.timeout)
            yield from session.index_size(work)
            if isinstance(work, Streamed):
                yield from session.new_searches(work)
            yield from session.searches(work)
            yield from session.pages(work)
            if "before" in parts:
                yield from beside_before(args, name, session, work)
        if "new-node" in parts:
            yield from first_queries(cluster, work)
        with connected(cluster.url) as session:
            if "partitions" in parts:
                yield from in_partitions(cluster, session, work, args.timeout)
            if "update" in parts and isinstance(work, Workload):
                changed = session.update(work)
                yield from session.searches_after(changed, "update")
                settle(cluster, session, args.timeout)
                yield from session.searches_after(changed, "seal")


def peer(args: argparse.Namespace, name: str, work: Work, parts: set[str], wanted_recall: float | None) -> Figures:
    # Root runs the server as the user postgres.
    args.work.chmod(0o711)
    settings = PEER_SETTINGS | {"max_parallel_maintenance_workers": args.threads}
    with with_pgvector(*folders(args, f"{name}-pgvector"), settings) as server, connected(server.url, is_peer=True) as session:
        yield from session.load(work, args.timeout).items()
        session.run("VACUUM ANALYZE items")
        session.run("CHECKPOINT")
        yield from session.index_size(work)
        if isinstance(work, Streamed):
            yield from session.new_searches(work)
        yield from session.searches(work)
        yield from session.pages(work)
        if wanted_recall is not None:
            yield from session.at_recall(work, wanted_recall)
        if "peer-update" in parts and isinstance(work, Workload):
            yield from session.searches_after(session.update(work), "update")
