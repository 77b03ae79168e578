"""Loads the texts and times the queries on Quire, tantivy and PostgreSQL."""

import argparse
import statistics
import time
from collections.abc import Callable, Iterable
from functools import partial

import tantivy
from harness import GAUGE_SECONDS, Cluster, Postgres, conda_postgres, require, wait_until
from tpch.memory import rest
from vectors.measure import copy_in, folders
from vectors.report import Figures
from vectors.workload import LIMIT

from .session import INDEX, Connection, column, connected, create_index, is_best, require_index, rows
from .texts import Workload, copy_data

Search = Callable[[str], list[int]]

ROUNDS = 3
# Later rows stay unsealed for long enough to be searched, and the last rows of a load are sealed without a minute's wait.
STORAGE_FLAGS = ("--seal-age", "30s")
# A statement with many more rows would write a segment of its own.
STATEMENT_ROWS = 1000
TANTIVY_HEAP_BYTES = 1_000_000_000
PEER_SETTINGS = {
    "shared_buffers": "2GB",
    "maintenance_work_mem": "1GB",
    "work_mem": "64MB",
    "max_wal_size": "8GB",
    # /dev/shm is small in containers.
    "dynamic_shared_memory_type": "sysv",
}

COPY = "COPY doc (id, bucket, body) FROM STDIN"
RANKED = f"SELECT id FROM doc ORDER BY body <@> %s::text LIMIT {LIMIT}"
FILTERED = f"SELECT id FROM doc WHERE bucket < 1 ORDER BY body <@> %s::text LIMIT {LIMIT}"
ALL_SCORES = "SELECT id, body <@> %s::text FROM doc WHERE bucket < 1"
BY_TS_RANK = f"SELECT id FROM doc, to_tsquery('english', %s::text) q WHERE words @@ q ORDER BY ts_rank(words, q) DESC LIMIT {LIMIT}"


def milliseconds(search: Search, queries: list[str], rounds: int = ROUNDS) -> float:
    """Returns the median time of the queries, after a round that fills the caches."""
    seconds = []
    for query in queries * (1 + rounds):
        began = time.perf_counter()
        search(query)
        seconds.append(time.perf_counter() - began)
    return 1000 * statistics.median(seconds[len(queries) :])


def timed(search: Search, work: Workload, kinds: Iterable[str], rounds: int = ROUNDS) -> Figures:
    for kind in kinds:
        for length, queries in work.queries[kind].items():
            yield f"Query, {length} {kind} word{'s' if length > 1 else ''}, ms", milliseconds(search, queries, rounds)


def filtered(connection: Connection, work: Workload, state: str) -> Figures:
    """Times the filter of 1 %, and compares an answer for each kind and length of query with the scores of all rows that pass."""
    search = partial(column, connection, FILTERED)
    require_index(connection, FILTERED, work.all_queries("rare")[0])
    for kind in work.queries:
        yield f"Filter of 1 % {state}, {kind} words, ms", milliseconds(search, work.all_queries(kind), rounds=1)
    checked = [queries[0] for by_length in work.queries.values() for queries in by_length.values()]
    wrong = sum(not is_best(search(query), dict(rows(connection, ALL_SCORES, query)), LIMIT) for query in checked)
    yield f"Wrong answers with a filter of 1 % {state}", wrong


def with_unsealed_rows(cluster: Cluster, connection: Connection, work: Workload) -> Figures:
    search = partial(column, connection, RANKED)
    at_rest = {kind: milliseconds(search, work.all_queries(kind)) for kind in work.queries}
    for first in range(0, len(work.later_texts), STATEMENT_ROWS):
        copy_in(connection, COPY, [copy_data(work.later_texts[first : first + STATEMENT_ROWS], len(work.texts) + first)])
    began = time.perf_counter()
    search(work.all_queries("rare")[0])
    yield "First query with unsealed rows, ms", 1000 * (time.perf_counter() - began)
    for kind, before in at_rest.items():
        yield f"Time with unsealed rows as a multiple of that at rest, {kind} words", milliseconds(search, work.all_queries(kind)) / before
    time.sleep(GAUGE_SECONDS)
    unsealed = cluster.storage_metrics().largest("quire_storage_delta_rows")
    require(unsealed >= len(work.later_texts), f"only {unsealed:.0f} rows stayed unsealed until the searches ended; try fewer --searches")
    yield from filtered(connection, work, "with unsealed rows")


def quire(args: argparse.Namespace, work: Workload, with_unsealed: bool) -> Figures:
    with Cluster(args.quire, *folders(args, "quire"), storage_flags=STORAGE_FLAGS) as cluster, connected(cluster.url) as connection:

        def is_indexed() -> bool:
            return column(connection, "SELECT quire_unindexed_rows('doc')") == [0]

        data = copy_data(work.texts, 0)
        began = time.monotonic()
        rows(connection, "CREATE TABLE doc (id bigint PRIMARY KEY, bucket int, body text)")
        create_index(connection)
        copy_in(connection, COPY, [data])
        wait_until("the index is stored", is_indexed, args.timeout)
        yield "Load and index, s", time.monotonic() - began
        cluster.wait_sealed(args.timeout)
        wait_until("the index is stored", is_indexed, args.timeout)
        rest(cluster.pids, args.timeout)
        yield "Index, MB", column(connection, f"SELECT pg_relation_size('{INDEX}')")[0] / 1e6
        yield "A statement that reads nothing, ms", milliseconds(partial(column, connection, "SELECT %s::text"), work.all_queries("rare"))
        require_index(connection, RANKED, work.all_queries("rare")[0])
        yield from timed(partial(column, connection, RANKED), work, work.queries)
        yield from filtered(connection, work, "at rest")
        if with_unsealed:
            yield from with_unsealed_rows(cluster, connection, work)


def of_tantivy(args: argparse.Namespace, work: Workload) -> Figures:
    folder = args.work / "tantivy"
    folder.mkdir()
    schema = tantivy.SchemaBuilder()
    schema.add_integer_field("id", fast=True)
    schema.add_text_field("body", tokenizer_name="en_stem", index_option="freq")
    index = tantivy.Index(schema.build(), str(folder))
    began = time.monotonic()
    # One thread with much memory writes one segment, which is the fastest to search.
    writer = index.writer(TANTIVY_HEAP_BYTES, num_threads=1)
    for row, text in enumerate(work.texts):
        writer.add_document(tantivy.Document(id=row, body=text))
    writer.commit()
    writer.wait_merging_threads()
    index.reload()
    yield "Load and index, s", time.monotonic() - began
    yield "Index, MB", sum(file.stat().st_size for file in folder.iterdir()) / 1e6
    searcher = index.searcher()

    def search(query: str) -> list[int]:
        hits = searcher.search(index.parse_query(query, ["body"]), LIMIT, count=False).hits
        return searcher.fast_field_values("id", [address for _, address in hits])

    require(len(search(work.all_queries("common")[0])) == LIMIT, "tantivy does not find a common word")
    yield from timed(search, work, work.queries)


def postgresql(args: argparse.Namespace, work: Workload) -> Figures:
    # Root runs the server as the user postgres.
    args.work.chmod(0o711)
    with (
        conda_postgres() as programs,
        Postgres(*folders(args, "postgresql"), settings=PEER_SETTINGS, bin=programs) as server,
        connected(server.url) as connection,
    ):
        data = copy_data(work.texts, 0)
        began = time.monotonic()
        words = "words tsvector GENERATED ALWAYS AS (to_tsvector('english', body)) STORED"
        rows(connection, f"CREATE TABLE doc (id bigint PRIMARY KEY, bucket int, body text, {words})")
        copy_in(connection, COPY, [data])
        rows(connection, f"CREATE INDEX {INDEX} ON doc USING gin (words)")
        yield "Load and index, s", time.monotonic() - began
        rows(connection, "VACUUM ANALYZE doc")
        rows(connection, "CHECKPOINT")
        yield "Index, MB", column(connection, f"SELECT pg_relation_size('{INDEX}')")[0] / 1e6
        # For common words its planner may prefer to read all rows, which is not the scan to compare with.
        rows(connection, "SET enable_seqscan = off")
        require_index(connection, BY_TS_RANK, work.all_queries("common")[0])
        yield from timed(lambda query: column(connection, BY_TS_RANK, query.replace(" ", " | ")), work, ["common"], rounds=1)
