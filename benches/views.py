"""How long a view of sums over TPC-H's `lineitem` and `orders` takes to refresh itself: `make bench WHAT=views`.

Exits non-zero when a statement fails or
a view is wrong, not when a bound is missed.
"""

import argparse
import functools
import statistics
from collections.abc import Iterator
from typing import Any

import harness
import psycopg
from harness import Dev, Failed, milliseconds, wait_until
from storage.figures import Figure, ratio, report
from tpch.options import tpch_options

TIME_RATIO_MAX = 0.1
REVENUE = "sum(l_extendedprice * (1 - l_discount)) AS revenue FROM lineitem JOIN orders ON o_orderkey = l_orderkey"
# The query for each way of refreshing.
QUERIES = {
    "changes": f"SELECT o_orderdate, count(*), {REVENUE} GROUP BY o_orderdate",
    "groups": f"SELECT o_orderdate, {REVENUE} GROUP BY o_orderdate",
}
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


def figures(connection: psycopg.Connection[Any], args: argparse.Namespace, way: str) -> Iterator[Figure]:
    run(connection, f"CREATE MATERIALIZED VIEW revenue AS {QUERIES[way]}")
    full = statistics.median(milliseconds(run, connection, "REFRESH MATERIALIZED VIEW revenue") for _ in range(args.repeats))
    yield Figure("full refresh: ms", full)
    run(connection, "ALTER MATERIALIZED VIEW revenue SET (refresh_every = '200 ms')")
    next_refresh(connection, args.timeout)
    for title, order in CHOICES.items():
        times = []
        for repeat in range(args.repeats + 1):
            chosen = f"SELECT l_orderkey, l_linenumber FROM lineitem ORDER BY {order}, 2 LIMIT {args.rows} OFFSET {repeat * args.rows}"
            run(
                connection,
                f"UPDATE lineitem SET l_extendedprice = l_extendedprice + 1 WHERE (l_orderkey, l_linenumber) IN ({chosen})",
            )
            taken, refresh_ms = next_refresh(connection, args.timeout)
            if taken != way:
                raise Failed(f"the view was refreshed in the way {taken}, not {way}")
            times.append(refresh_ms)
        median = statistics.median(times[1:])
        yield Figure(f"{args.rows} rows {title}: ms", median)
        yield Figure(
            f"{args.rows} rows {title}: over the full time",
            ratio(median, full),
            at_most=TIME_RATIO_MAX if way == "changes" else None,
        )
    if sorted(run(connection, "SELECT * FROM revenue")) != sorted(run(connection, QUERIES[way])):
        raise Failed("the view differs from its query")
    run(connection, "DROP MATERIALIZED VIEW revenue")


def measured(args: argparse.Namespace) -> None:
    with Dev(args.quire, args.work / "data", args.logs / "quire.log") as server:
        harness.tool(args.quire, "tpch", "load", "--url", server.url, "--scale", f"{args.scale:g}")
        server.wait_sealed(args.timeout)
        with psycopg.connect(server.url, autocommit=True) as connection:
            for way in QUERIES:
                report(args, "views", f"by {way}", figures(connection, args, way))


if __name__ == "__main__":
    parser = harness.parser("views", __doc__)
    tpch_options(parser)
    harness.option(parser, "rows", 1000, type=int, help="changed rows before each refresh")
    harness.conduct("views", parser.parse_args(), measured)
