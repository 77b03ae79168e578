"""32 large queries at once on a node with little memory, and a SELECT by key beside them."""

import contextlib
import random
import statistics
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import psycopg
from harness import Connection, Failed, milliseconds, row

from .stage import NODES, Stage
from .traffic import repeated

AT_ONCE = 32
MEMORY_LIMIT = "1GiB"
BY_KEY_MS_MAX = 100.0
BY_KEY = "SELECT o_totalprice FROM orders WHERE o_orderkey = %s"
# The last in the queue waits for all others.
STATEMENT_TIMEOUT = "30min"

# Each keeps about all of lineitem or orders, and answers with a few rows. A sort has no LIMIT, or it would keep less.
QUERIES = {
    "sort by text": "SELECT l_orderkey, l_comment FROM lineitem ORDER BY l_comment, l_orderkey OFFSET {nearly_all}",
    "join with orders": """
        SELECT count(*), sum(length(o_comment || o_clerk || l_comment)) FROM lineitem JOIN orders ON o_orderkey = l_orderkey""",
    "grouping by text": """
        SELECT count(*), sum(n * n) FROM (SELECT count(*) AS n FROM lineitem GROUP BY l_comment) AS groups""",
    "rank": """
        SELECT sum(place * l_linenumber) FROM (
            SELECT l_linenumber, rank() OVER (PARTITION BY l_suppkey ORDER BY l_extendedprice) AS place FROM lineitem
        ) AS ranked""",
    "sort by numbers": """
        SELECT l_extendedprice, l_shipdate, l_orderkey FROM lineitem ORDER BY 1, 2, 3 OFFSET {nearly_all}""",
    "join with itself": """
        SELECT count(*), sum(a.l_quantity * b.l_discount)
        FROM lineitem a JOIN lineitem b ON a.l_partkey = b.l_partkey AND a.l_shipdate = b.l_commitdate""",
    "grouping by numbers": """
        SELECT count(*), sum(total * total) FROM (
            SELECT sum(l_quantity) AS total FROM lineitem GROUP BY l_partkey, l_shipdate
        ) AS groups""",
    "running sum": """
        SELECT sum(so_far) FROM (
            SELECT sum(l_quantity) OVER (PARTITION BY l_partkey ORDER BY l_shipdate) AS so_far FROM lineitem
        ) AS sums""",
}

Rows = list[tuple[Any, ...]]


def together(stage: Stage, texts: dict[str, str], alone: dict[str, Rows]) -> list[str]:
    """Runs the queries in turn on all sessions at once. Returns what went wrong."""
    start = threading.Barrier(AT_ONCE)

    def run(connection: Connection, title: str) -> str:
        start.wait()
        try:
            found = connection.execute(texts[title]).fetchall()
        except psycopg.Error as error:
            return f"{title} gets {error.sqlstate}: {error}"
        return "" if found == alone[title] else f"{title} answers {found} instead of {alone[title]}"

    with contextlib.ExitStack() as stack:
        connections = [stack.enter_context(stage.connect()) for _ in range(AT_ONCE)]
        for connection in connections:
            connection.execute(f"SET statement_timeout = '{STATEMENT_TIMEOUT}'")
        with ThreadPoolExecutor(AT_ONCE) as threads:
            return [problem for problem in threads.map(run, connections, list(texts) * AT_ONCE) if problem]


def admission(stage: Stage) -> str:
    node = NODES[0]
    with stage.serving(node, compute_flags=("--memory-limit", MEMORY_LIMIT)), stage.connect() as connection:
        [rows] = row(connection, "SELECT count(*) FROM lineitem")
        keys = [key for [key] in connection.execute("SELECT o_orderkey FROM orders WHERE o_custkey % 100 = 1")]
        texts = {title: text.format(nearly_all=rows - 5) for title, text in QUERIES.items()}
        began = time.monotonic()
        alone = {title: connection.execute(text).fetchall() for title, text in texts.items()}
        in_turn_seconds = (time.monotonic() - began) * AT_ONCE / len(texts)

        draws, times, queued = random.Random(stage.args.seed), [], [0.0]

        def look_up() -> None:
            times.append(milliseconds(lambda: row(connection, BY_KEY, draws.choice(keys))))

        def look_at_queue() -> None:
            queued.append(stage.computes[node].metrics().total("quire_sql_queries_queued"))

        with repeated("the SELECT by key", look_up, 0.02) as by_key, repeated("/metrics", look_at_queue, 0.5):
            by_key.wait_for_step()
            began = time.monotonic()
            problems = together(stage, texts, alone)
            seconds = time.monotonic() - began
    slow = [f"{ms:.0f} ms for number {place + 1:,}" for place, ms in enumerate(times) if ms > BY_KEY_MS_MAX]
    text = (
        f"{AT_ONCE - len(problems)} of {AT_ONCE} queries are right, after {seconds:.0f} s"
        f" (one after another: {in_turn_seconds:.0f} s); up to {max(queued):.0f} were queued\n"
        f"{len(times):,} SELECTs by key: median {statistics.median(times):.1f} ms, worst {max(times):.0f} ms,"
        f" {len(slow)} above {BY_KEY_MS_MAX:.0f} ms"
    )
    if problems or (slow and not stage.args.untimed):
        raise Failed("\n".join([text, *problems, *slow]))
    return text
