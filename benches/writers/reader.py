"""The part `reader`: a node that runs TPC-H beside a node that runs pgbench, each on processors of its own and with a quota."""

import argparse
import contextlib
import os
import statistics
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import harness
from harness import Cluster, Compute, Dev, require, since
from scaling.quota import Share, quota
from tpch import texts
from tpch.again import Again, Recording

from .loads import Tables
from .nodes import PAUSE_SECONDS

LOAD = "tpcb-like"
WRITER_SHARE_MIN = 0.9
QUERY_TIMES_MAX = 1.25
QUERY_SECONDS_MAX = 120.0
PERIOD_MS = 10.0
# The second round caches the plans, and may still read pages that the first one has skipped.
WARMING_ROUNDS = 2


@contextlib.contextmanager
def on(processors: list[int]) -> Iterator[None]:
    """Binds this thread, and the processes and threads that it starts meanwhile."""
    before = os.sched_getaffinity(0)
    os.sched_setaffinity(0, processors)
    try:
        yield
    finally:
        os.sched_setaffinity(0, before)


class Reports:
    """One client that runs TPC-H's queries in turn, and checks their answers."""

    def __init__(self, url: str, scale: float, processors: list[int]) -> None:
        self.processors = processors
        self.system = Recording(url, {}, QUERY_SECONDS_MAX)
        self.again = Again(scale)

    def round_ms(self, goes_on: Callable[[], bool] = lambda: False) -> float:
        """Runs all queries, and then further ones while `goes_on`. Returns the sum of the queries' mean times."""
        times: dict[int, list[float]] = {number: [] for number in texts.NUMBERS}
        with on(self.processors):
            while not all(times.values()) or goes_on():
                number = min(times, key=lambda number: len(times[number]))
                result = self.again.query(self.system, number, repeats=0)
                require(not result.bad, f"Q{number}: {result.answer}: {result.problem}")
                times[number].append(result.first_ms or 0.0)
        return sum(map(statistics.fmean, times.values()))


def beside(args: argparse.Namespace, tables: Tables, clients: int, reports: Reports | None) -> tuple[float, float]:
    """The writer's rate, and the time of a round of the reports that ran meanwhile."""
    time.sleep(PAUSE_SECONDS)
    has_ended = threading.Event()
    with ThreadPoolExecutor(1) as pool:
        round_ms = pool.submit(reports.round_ms, lambda: not has_ended.is_set()) if reports else None
        try:
            rate, transactions = tables.run(LOAD, clients, [tables.url], len(os.sched_getaffinity(0)))
        finally:
            has_ended.set()
    tables.check(LOAD, transactions)
    return rate, round_ms.result() if round_ms else 0.0


def compared(args: argparse.Namespace, cluster: Cluster, tables: Tables, clients: int, own: Reports, apart: Reports) -> dict[str, Any]:
    """Processors may share a core, a cache or the memory's bandwidth. Reports on another database show what that alone costs."""
    rounds = []
    for _ in range(args.rounds):
        found = {"rest_ms": own.round_ms(), "alone_tps": beside(args, tables, clients, None)[0]}
        found["apart_tps"], found["apart_ms"] = beside(args, tables, clients, apart)
        before = cluster.compute.metrics()
        found["tps"], found["ms"] = beside(args, tables, clients, own)
        found["writer_snapshot_requests"] = since(before, cluster.compute.metrics(), "quire_client_snapshot_callers_count")
        found |= {"share": found["tps"] / found["alone_tps"], "apart_share": found["apart_tps"] / found["alone_tps"]}
        found |= {"times": found["ms"] / found["rest_ms"], "apart_times": found["apart_ms"] / found["rest_ms"]}
        rounds.append(found)
    return {"clients": clients} | {name: statistics.median(found[name] for found in rounds) for name in rounds[0]}


def line(figure: dict[str, Any]) -> str:
    share, times = figure["share"], figure["times"]
    cells = [str(figure["clients"]), f"{figure['alone_tps']:.0f}", f"{share:.2f}", f"{figure['apart_share']:.2f}"]
    cells.append(f"{WRITER_SHARE_MIN}: {'met' if share >= WRITER_SHARE_MIN else 'MISSED'}")
    cells += [f"{figure['rest_ms']:.0f}", f"{times:.2f}", f"{figure['apart_times']:.2f}"]
    cells.append(f"{QUERY_TIMES_MAX}: {'met' if times <= QUERY_TIMES_MAX else 'MISSED'}")
    return f"| {' | '.join(cells)} |"


def reader(args: argparse.Namespace) -> list[dict[str, Any]]:
    processors = sorted(os.sched_getaffinity(0))
    require(len(processors) >= 2, "the part reader needs two processors")
    of_writer = processors[: len(processors) // 2]
    of_reader = processors[len(processors) // 2 :]
    share = Share(args.share, PERIOD_MS)
    require(share.is_possible(), f"a share is at least 1 ms in {PERIOD_MS:g}")
    cluster = Cluster(args.quire, args.work / "reader", args.logs)
    node = Compute(args.quire, cluster.storage_addresses, args.logs / "reports.log", "--group", "reports")
    other = Dev(args.quire, args.work / "other", args.logs / "other.log")

    def load(url: str) -> None:
        harness.tool(args.quire, "tpch", "load", "--url", url, "--scale", f"{args.scale:g}")

    with contextlib.ExitStack() as stack:
        quotas = []
        for limited in (cluster.compute, node, other):
            quotas.append(stack.enter_context(quota(limited.name, share.widened())))
            limited.command = quotas[-1].around(limited.command)
        with on(of_writer):
            stack.enter_context(cluster)
        with on(of_reader):
            stack.enter_context(node)
            stack.enter_context(other)
        with ThreadPoolExecutor() as pool:
            list(pool.map(load, [cluster.url, other.url]))
        stack.enter_context(on(of_writer))
        tables = Tables(args, cluster.url, [LOAD])
        own, apart = (Reports(url, args.scale, of_reader) for url in (node.url, other.url))
        for reports in (own, apart):
            stack.callback(reports.system.close)
            for _ in range(WARMING_ROUNDS):
                reports.round_ms()
        for one in quotas:
            one.limit(share)
        print("| Clients | Writer alone | Beside reports | Beside another database's | Bar | Reports at rest, ms | Beside the writer |", end="")
        print(" On another database | Bar |\n|---:|---:|---:|---:|---|---:|---:|---:|---|")
        figures = []
        for clients in (1, args.clients):
            figures.append(compared(args, cluster, tables, clients, own, apart))
            print(line(figures[-1]), flush=True)
    return figures
