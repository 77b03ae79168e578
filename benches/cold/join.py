"""The part `join`: a second compute node comes to a group under load."""

import contextlib
import shutil
import signal
import statistics
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

import psycopg
from harness import QUIET, Compute, Proxy, require, running, since, wait_until
from tpch import texts
from tpch.again import Recording
from tpch.compare import canonical, difference
from tpch.summary import Record

from .stage import Stage

CLIENTS = 4
NEW_NODE = "joining"
# The group is under load for so long before the node starts. A node lists its hot pages only every few seconds.
LEAD_SECONDS = 7.0
# For the warm-up, the moves of the sessions and all rounds.
SECONDS_MAX = 600.0
NODE = "SELECT node FROM quire_sessions WHERE pid = pg_backend_pid()"


@dataclass
class Run:
    """A query on the new node."""

    client: int
    query: int
    ms: float
    # when its step began, after the start of the node
    at_seconds: float
    step: int
    # what the node fetched in that step, for all of its clients
    pages: int


def query_of(client: int, step: int) -> int:
    """The clients are spread over the 22, so a client's query has the same neighbours in each round."""
    return texts.NUMBERS[(step + client * len(texts.NUMBERS) // CLIENTS) % len(texts.NUMBERS)]


def compared(runs: list[Run], repeats: int) -> Record | None:
    """The first run of each kind beside the same client's next runs of it. None while any of these is missing."""
    queries, first_pages = [], {}
    for number in texts.NUMBERS:
        of_kind = [run for run in runs if run.query == number]
        later = [run.ms for run in of_kind[1:] if run.client == of_kind[0].client][:repeats]
        if len(later) < repeats:
            return None
        first = of_kind[0]
        first_pages[first.step] = first.pages
        queries.append({"query": number, "ms": first.ms, "warm_ms": statistics.median(later), "later_ms": later, "pages": first.pages})
    return {"first_session_seconds": runs[0].at_seconds, "first_query": runs[0].query, "pages": sum(first_pages.values()), "queries": queries}


def medians(joins: list[Record]) -> Record:
    """The figures of several joins. For each kind, and for a node's very first query, they are those of the join with the median ratio."""

    def middle(runs: list[Record]) -> Record:
        ordered = sorted(runs, key=lambda run: run["ms"] / run["warm_ms"])
        return ordered[len(runs) // 2] | {"ratios": [run["ms"] / run["warm_ms"] for run in runs]}

    return {
        "clients": CLIENTS,
        "first_session_seconds": statistics.median(one["first_session_seconds"] for one in joins),
        "pages": max(one["pages"] for one in joins),
        "very_first": middle([run for one in joins for run in one["queries"] if run["query"] == one["first_query"]]),
        "queries": [middle(list(runs)) for runs in zip(*(one["queries"] for one in joins), strict=True)],
    }


class Load:
    """Clients that begin their queries together, step by step."""

    def __init__(self, stage: Stage, clients: list[Recording], node: Compute) -> None:
        self.stage, self.clients, self.node = stage, clients, node
        self.steps, self.launched = 0, 0.0
        self.runs: list[Run] = []

    def run_together(self, numbers: list[int]) -> list[float]:
        """The milliseconds of each client's query. The answers are read when all have come, so that Python delays no query."""

        def timed(client: Recording, number: int) -> tuple[float, psycopg.Cursor]:
            started = time.perf_counter()
            cursor = client.connection.execute(self.stage.again.texts[number])
            return (time.perf_counter() - started) * 1e3, cursor

        with ThreadPoolExecutor(CLIENTS) as pool:
            results = list(pool.map(timed, self.clients, numbers))
        for number, (_, cursor) in zip(numbers, results, strict=True):
            problem = difference(number, [tuple(map(canonical, row)) for row in cursor.fetchall()], self.stage.again.seen[number])
            require(not problem, f"Q{number}: not the same answer as before: {problem}")
        return [ms for ms, _ in results]

    def step(self) -> None:
        # A transaction keeps the session on the node that it has named.
        for client in self.clients:
            client.run("BEGIN READ ONLY")
        moved = [index for index, client in enumerate(self.clients) if client.one(NODE) == NEW_NODE]
        at_seconds, before = time.monotonic() - self.launched, self.node.metrics() if moved else None
        numbers = [query_of(index, self.steps) for index in range(CLIENTS)]
        times_ms = self.run_together(numbers)
        if before:
            pages = since(before, self.node.metrics(), "quire_cache_pages_total", cache="compute", tier="remote")
            self.runs += [Run(index, numbers[index], times_ms[index], at_seconds, self.steps, pages) for index in moved]
        for client in self.clients:
            client.run("COMMIT")
        self.steps += 1

    def join(self) -> Record:
        self.runs.clear()
        shutil.rmtree(self.stage.args.work / NEW_NODE, ignore_errors=True)
        end = time.monotonic() + LEAD_SECONDS
        while time.monotonic() < end:
            self.step()
        self.launched = time.monotonic()
        self.node.launch()
        found: Record = {}

        def has_all_runs() -> bool:
            self.node.require_running()
            self.step()
            found.update(compared(self.runs, self.stage.args.repeats) or {})
            return bool(found)

        wait_until("the new node has run all queries", has_all_runs, SECONDS_MAX, pause_seconds=0, details=lambda: f"{len(self.runs)} runs")
        self.node.stop()
        return found


def join(stage: Stage) -> Record:
    """Four clients run TPC-H through `quire proxy`, and a second compute node starts with an empty cache. The clients begin their queries
    together, so a query has the same neighbours in each round. Its warm time is the median of the same client's next runs on the new node.
    Four queries that share the processors end in any order, so the node joins several times, and each kind has its median ratio.
    """
    args, storage = stage.args, stage.cluster.storage_addresses
    stage.restart_empty()
    node = Compute(args.quire, storage, args.logs / "joining.log", "--cache-dir", args.work / NEW_NODE, "--node-name", NEW_NODE)
    proxy = Proxy(args.quire, storage, args.logs / "quire-proxy.log")
    proxy.stop_signal = signal.SIGINT
    node.env |= QUIET
    with running(node), proxy, contextlib.ExitStack() as stack:
        clients = [stack.enter_context(contextlib.closing(stage.connect(proxy.url))) for _ in range(CLIENTS)]
        stage.warm_up(clients[0])
        load = Load(stage, clients, node)
        return medians([load.join() for _ in range(args.repeats)])
