"""Loads and lookups in a table that is larger than the compute node's memory."""

import argparse
import pathlib
import shutil
import statistics
import time
from collections.abc import Iterator, Sequence
from dataclasses import replace

import duckdb
import psycopg
from harness import Cluster

from .cases import Case
from .common import Figure, connect, settle, timed
from .statements import medians

WARM_MS_MAX = 2
NEW_NODE_MS_MAX = 20
LOAD_TIMES_MAX = 1.5
STARTS = 5
# Each value of `device` is in so many rows, which lie all over the table.
ROWS_PER_VALUE = 10
INDEXED = ["device", "at", "token"]


def generate(file: pathlib.Path, rows: int) -> None:
    duckdb.execute(
        f"""COPY (SELECT g, g * 7919 % {rows // ROWS_PER_VALUE}, TIMESTAMP '2026-01-01' + to_seconds(g + g * 31 % 600),
        (g * 104729 % 1000003 * 0.01)::DECIMAL(10, 2), md5(g::TEXT) FROM range({rows}) numbers (g)) TO $file (HEADER false)""",
        {"file": str(file)},
    )


def load(connection: psycopg.Connection, file: pathlib.Path, indexed: Sequence[str]) -> float:
    """Makes the table anew, and gives the seconds of its COPY."""
    connection.execute("DROP TABLE IF EXISTS reading")
    connection.execute("CREATE TABLE reading (id bigint PRIMARY KEY, device int, at timestamp, amount numeric(10, 2), token text)")
    for column in indexed:
        connection.execute(f"CREATE INDEX ON reading ({column})")
    started = time.perf_counter()
    with file.open("rb") as source, connection.cursor().copy("COPY reading FROM STDIN (FORMAT csv)") as copy:
        shutil.copyfileobj(source, copy, 1 << 20)
    return time.perf_counter() - started


def lookups(rows: int) -> list[Case]:
    def value(n: int) -> tuple[int]:
        return ((n + 1) * 611_953 % (rows // ROWS_PER_VALUE - 10),)

    start = f"timestamp '2026-01-01' + $1::int * interval '{ROWS_PER_VALUE} s'"
    return [
        Case("lookup of 10 rows", "SELECT * FROM reading WHERE device = $1::int ORDER BY id", value),
        Case("range of 100 rows", "SELECT * FROM reading WHERE device BETWEEN $1::int AND $1::int + 9 ORDER BY id", value),
        Case("range of 100 seconds", f"SELECT * FROM reading WHERE at BETWEEN {start} AND {start} + interval '99 s' ORDER BY id", value),
    ]


def first_statement(url: str, case: Case, run: int) -> float:
    with connect(url) as connection:
        return timed(connection, case.sql, case.parameters(run))[0]


def measure_lookup(case: Case, postgres_url: str, cluster: Cluster) -> Iterator[Figure]:
    """A warm lookup asks for rows that the node has read before. PostgreSQL has no new node: it gets a new connection."""
    with connect(postgres_url) as postgres, connect(cluster.url) as quire:
        theirs, ours = medians(case, [postgres, quire])
        yield Figure(f"{case.name}, not read before", "ms", theirs, ours, None)
        theirs, ours = medians(replace(case, parameters=lambda n: case.parameters(n % 5)), [postgres, quire])
        yield Figure(f"{case.name}, warm", "ms", theirs, ours, WARM_MS_MAX)
    firsts = []
    for run in range(1000, 1000 + STARTS):
        cluster.replace_compute()
        firsts.append([first_statement(url, case, run) for url in (postgres_url, cluster.url)])
    theirs, ours = map(statistics.median, zip(*firsts, strict=True))
    yield Figure(f"{case.name}, new node", "ms", theirs, ours, NEW_NODE_MS_MAX)


def large_table(args: argparse.Namespace, urls: Sequence[str]) -> Iterator[Figure]:
    file = args.work / "reading.csv"
    generate(file, args.rows)
    with Cluster(args.quire, args.work, args.logs, compute_flags=("--memory-limit", "256MiB")) as cluster:
        with connect(urls[0]) as postgres, connect(cluster.url) as quire:
            # These take minutes, and no bar depends on them. They come first, or they would push Quire's files out of the system's cache.
            theirs = [load(postgres, file, indexed) for indexed in ([], INDEXED)]
            settle(postgres, quire)
            rounds = [[load(quire, file, indexed) for indexed in ([], INDEXED)] for _ in range(args.rounds)]
            ours = [statistics.median(times) for times in zip(*rounds, strict=True)]
            yield Figure("load without indexes", "s", theirs[0], ours[0], None)
            yield Figure("load with three indexes", "s", theirs[1], ours[1], LOAD_TIMES_MAX * ours[0])
            settle(postgres, quire)
        for case in lookups(args.rows):
            yield from measure_lookup(case, urls[0], cluster)
