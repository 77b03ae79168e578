"""The part `together`: six large queries at once, and lookups by key beside them."""

import contextlib
import itertools
import random
import statistics
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import harness
from storage.figures import Figure, ratio
from tpch.systems import Quire

from .cases import ORDERS_AT_SCALE_1, QUERIES, TOGETHER
from .runs import Run, attempt, check_rows, peak_mib, rss_figure
from .stage import Stage, session

LOOKUP = "SELECT o_totalprice AS looked_up, o_comment FROM orders WHERE o_orderkey = %s"
PAGES_READ = "SELECT coalesce(sum(pages_read), 0) FROM quire_statements WHERE query LIKE 'SELECT o_totalprice AS looked_up%'"
# The lookups take next to nothing from the large queries.
PAUSE_SECONDS = 0.01


def order_keys(scale: float, count: int) -> list[int]:
    """Of each 32 numbers the first eight are keys, and one of these is taken."""
    dice = random.Random(1)
    return [32 * dice.randrange(int(ORDERS_AT_SCALE_1 * scale) // 8) + 1 for _ in range(count)]


def lookups_ms(quire: Quire, keys: list[int], is_over: Callable[[int], bool]) -> list[float]:
    times: list[float] = []
    for key in itertools.cycle(keys):
        began = time.perf_counter()
        rows = quire.connection.execute(LOOKUP, [key], prepare=True).fetchall()
        times.append((time.perf_counter() - began) * 1e3)
        harness.expect(f"orders with the key {key}", len(rows), 1)
        if is_over(len(times)):
            break
        time.sleep(PAUSE_SECONDS)
    return times


def run_in_own_session(stage: Stage, sql: str) -> Run:
    with contextlib.closing(session(stage.args, stage.cluster)) as quire:
        return attempt(quire, sql)


def together(stage: Stage) -> list[Figure]:
    args = stage.args
    names = [name for name in args.statements or () if name in QUERIES] or TOGETHER
    texts = {name: QUERIES[name].text(args.scale) for name in names}
    keys = order_keys(args.scale, args.lookups)
    with stage.pair() as pair, ThreadPoolExecutor(len(texts)) as threads:
        stage.warm_up(pair)
        alone = lookups_ms(pair.quire, keys, lambda done: done == 3 * len(keys))[-len(keys) :]
        pages_before = int(pair.quire.one(PAGES_READ))
        pair.quire.reset_peak()
        began = time.monotonic()
        running = {name: threads.submit(run_in_own_session, stage, sql) for name, sql in texts.items()}
        beside = lookups_ms(pair.quire, keys, lambda _: all(one.done() for one in running.values()))
        seconds = time.monotonic() - began
        rss_mib = peak_mib(pair.quire)
        pages = int(pair.quire.one(PAGES_READ)) - pages_before
        runs = {name: one.result() for name, one in running.items()}
        for name, run in runs.items():
            check_rows(args, f"{name}, beside others", run, attempt(pair.duckdb, texts[name]), QUERIES[name].is_approximate)
    return [
        Figure("queries that fail", sum(bool(run.error) for run in runs.values()), at_most=0),
        *(Figure(f"{name}: {run.error or 'seconds, with its wait in the queue'}", run.seconds) for name, run in runs.items()),
        Figure("seconds until all have ended", seconds),
        rss_figure(args, f"{len(runs)} at once", rss_mib),
        Figure("lookup alone: median ms", statistics.median(alone)),
        Figure("lookup beside them: median ms", statistics.median(beside)),
        Figure("lookup beside them: 99th percentile, ms", sorted(beside)[len(beside) * 99 // 100]),
        Figure("lookup: median beside them over alone", ratio(statistics.median(beside), statistics.median(alone))),
        Figure(f"pages that {len(beside):,} lookups beside them read from disk or storage", pages, at_most=0),
    ]
