"""How long views of each kind over TPC-H's `lineitem` take to refresh themselves: `make bench WHAT=views`.

Exits non-zero when a statement fails or
a view is wrong, not when a bound is missed.
"""

import argparse
import functools
import statistics
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import harness
import psycopg
from harness import Dev, Failed, milliseconds, wait_until
from storage.figures import Figure, ratio, report
from tpch.options import tpch_options

TIME_RATIO_MAX = 0.1
REVENUE = "sum(l_extendedprice * (1 - l_discount)) AS revenue"
JOINED = "FROM lineitem JOIN orders ON o_orderkey = l_orderkey"
# `lineitem` with a `timestamptz`, in a partition for each year.
EVENTS = [
    ("CREATE TABLE events (l_orderkey bigint, l_linenumber int, l_suppkey int, l_extendedprice numeric(15, 2), at timestamptz)"
    " PARTITION BY RANGE (at)"),
    *(f"CREATE TABLE events_{y} PARTITION OF events FOR VALUES FROM ('{y}-01-01') TO ('{y + 1}-01-01')" for y in range(1992, 1999)),
    ("INSERT INTO events SELECT l_orderkey, l_linenumber, l_suppkey, l_extendedprice, l_shipdate + l_linenumber * interval '3 h'"
    " FROM lineitem"),
]
PRICES = "l_extendedprice = l_extendedprice + 1"


@dataclass(frozen=True)
class Kind:
    """A kind of view, with the table that changes and the assignment that changes a row."""

    name: str
    query: str
    way: str = "changes"
    table: str = "lineitem"
    assignment: str = PRICES


KINDS = [
    Kind("counts and sums", f"SELECT o_orderdate, count(*), {REVENUE} {JOINED} GROUP BY 1"),
    Kind("sums alone", f"SELECT o_orderpriority, {REVENUE} {JOINED} GROUP BY 1"),
    Kind("avg of few groups", "SELECT l_returnflag, l_linestatus, round(avg(l_extendedprice), 2) FROM lineitem GROUP BY 1, 2"),
    Kind("days of partitions", "SELECT date_trunc('day', at), count(*), avg(l_extendedprice) FROM events GROUP BY 1", table="events"),
    Kind(
        "left join by day",
        "SELECT date_trunc('day', at, 'Asia/Tokyo'), s_nationkey, avg(l_extendedprice)"
        " FROM events LEFT JOIN supplier ON s_suppkey = l_suppkey GROUP BY 1, 2",
        table="events",
    ),
    Kind(
        "left join with changing partners",
        f"SELECT s_nationkey, {REVENUE} FROM supplier LEFT JOIN lineitem ON s_suppkey = l_suppkey GROUP BY 1",
        assignment="l_suppkey = l_suppkey + 1",
    ),
    Kind("join without groups", f"SELECT l_orderkey, l_extendedprice, l_shipmode, o_orderdate, o_clerk {JOINED}"),
    Kind("max", f"SELECT o_orderdate, max(l_extendedprice) {JOINED} GROUP BY 1", way="groups"),
]
# The order in which rows are chosen for a change.
CHOICES = {"of the newest orders": "l_orderkey DESC", "all over the table": "md5(l_orderkey::text)"}


def run(connection: psycopg.Connection[Any], sql: str) -> list[tuple[Any, ...]]:
    cursor = connection.execute(sql.encode())
    return cursor.fetchall() if cursor.description else []


def next_refresh(connection: psycopg.Connection[Any], seconds_max: float) -> tuple[str, float]:
    """Waits until the view has all commits so far. Returns the way and the milliseconds of its last refresh."""
    now = run(connection, "SELECT clock_timestamp()::text")[0][0]
    fresh = f"SELECT way, refresh_ms FROM quire_materialized_views WHERE fresh_as_of > '{now}'"
    errors = functools.partial(run, connection, "SELECT last_error FROM quire_materialized_views")
    found: list[tuple[Any, ...]] = []

    def is_fresh() -> bool:
        found.extend(run(connection, fresh))
        return bool(found)

    wait_until("the view is refreshed", is_fresh, seconds_max, 0.2, details=errors)
    return found[0][0], found[0][1]


def figures(connection: psycopg.Connection[Any], args: argparse.Namespace, kind: Kind) -> Iterator[Figure]:
    run(connection, f"CREATE MATERIALIZED VIEW revenue AS {kind.query}")
    full = statistics.median(milliseconds(run, connection, "REFRESH MATERIALIZED VIEW revenue") for _ in range(args.repeats))
    yield Figure("full refresh: ms", full)
    run(connection, "ALTER MATERIALIZED VIEW revenue SET (refresh_every = '200 ms')")
    next_refresh(connection, args.timeout)
    for title, order in CHOICES.items():
        times = []
        for repeat in range(args.repeats + 1):
            chosen = f"SELECT l_orderkey, l_linenumber FROM lineitem ORDER BY {order}, 2 LIMIT {args.rows} OFFSET {repeat * args.rows}"
            run(connection, f"UPDATE {kind.table} SET {kind.assignment} WHERE (l_orderkey, l_linenumber) IN ({chosen})")
            taken, refresh_ms = next_refresh(connection, args.timeout)
            if taken != kind.way:
                raise Failed(f"the view was refreshed in the way {taken}, not {kind.way}")
            times.append(refresh_ms)
        median = statistics.median(times[1:])
        yield Figure(f"{args.rows} rows {title}: ms", median)
        yield Figure(
            f"{args.rows} rows {title}: over the full time",
            ratio(median, full),
            at_most=TIME_RATIO_MAX if kind.way == "changes" else None,
        )
    digest = "SELECT count(*), sum(hashtextextended(q::text, 0)) FROM ({}) q"
    if run(connection, digest.format("TABLE revenue")) != run(connection, digest.format(kind.query)):
        raise Failed("the view differs from its query")
    run(connection, "DROP MATERIALIZED VIEW revenue")


def measured(args: argparse.Namespace) -> None:
    with Dev(args.quire, args.work / "data", args.logs / "quire.log") as server:
        harness.tool(args.quire, "tpch", "load", "--url", server.url, "--scale", f"{args.scale:g}")
        with psycopg.connect(server.url, autocommit=True) as connection:
            for statement in EVENTS:
                run(connection, statement)
            server.wait_sealed(args.timeout)
            for kind in KINDS:
                report(args, "views", kind.name, figures(connection, args, kind))


if __name__ == "__main__":
    parser = harness.parser("views", __doc__)
    tpch_options(parser)
    harness.option(parser, "rows", 1000, type=int, help="changed rows before each refresh")
    harness.conduct("views", parser.parse_args(), measured)
