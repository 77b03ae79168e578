"""The parts: which nodes each starts, and what it runs on them."""

import argparse
import contextlib
import time
from collections.abc import Sequence
from dataclasses import dataclass, field

from harness import GAUGE_SECONDS, Cluster, Failed, since
from pgbench import BARS as SCRIPTS
from pgbench import bank
from tpch.compare import Row, difference
from tpch.texts import validation_text

from .measure import Comparison, Rounds, Variant
from .team import SCAN_BYTES, moved_bytes, team

# They read only lineitem, all of which is divided among the nodes.
MEMORY_QUERIES = (1, 6)
# Of the pages that they read: four caches have room to spare, and two are too small.
CACHE_SHARE = 0.4
# Storage filters only scans that a compute node cannot keep.
FORGETFUL = ("--cache-memory", "1MiB")

# Pages that were asked for ahead may arrive after the answer, and count too.
SETTLE_SECONDS = 0.2

PGBENCH_SCALE, PGBENCH_CLIENTS, PGBENCH_SECONDS = 10, 8, 2

TOP = "top 10 by price"
PRICE_COLUMN = 5
# A text, or the number of a query of TPC-H.
SELECTIVE: dict[str, str | int] = {
    "by part": "SELECT * FROM lineitem WHERE l_partkey = 1234",
    "by day": "SELECT * FROM lineitem WHERE l_shipdate = date '1995-03-15'",
    TOP: "SELECT * FROM lineitem ORDER BY l_extendedprice DESC LIMIT 10",
    "LIKE": "SELECT l_orderkey, l_comment FROM lineitem WHERE l_comment LIKE '%furiously bold deposits%'",
    "Q6": 6,
    "Q14": 14,
}
# No bar applies: the one needs nearly all rows, and the other reads one row group in any case.
OTHERS: dict[str, str | int] = {"Q1": 1, "order by key": "SELECT * FROM orders WHERE o_orderkey = 7"}


@dataclass
class Moved:
    ms: float
    bytes: int
    # Of them, rows that storage has filtered.
    scan_bytes: int


@dataclass
class Cold:
    name: str
    is_selective: bool
    rows: int
    off: Moved
    auto: Moved
    problem: str | None

    @property
    def share(self) -> float:
        return self.auto.bytes / max(self.off.bytes, 1)


@dataclass
class Results:
    speed: Comparison | None = None
    memory: Comparison | None = None
    # Of the part `memory`: the decoded pages that its queries read, and the cache of each node.
    pages_bytes: int = 0
    cache_bytes: int = 0
    cold: list[Cold] = field(default_factory=list)
    warm: Comparison | None = None
    # Of each script of pgbench, round by round: the rate with `auto` over the rate with `off`.
    rates: dict[str, list[float]] = field(default_factory=dict)

    def problems(self) -> list[str]:
        compared = {"speed": self.speed, "memory": self.memory, "pushdown": self.warm}
        found = [f"{part}: {problem}" for part, one in compared.items() if one for problem in one.problems]
        return found + [f"pushdown: {one.name}, cold: wrong answer: {one.problem}" for one in self.cold if one.problem]


def on_teams(
    args: argparse.Namespace, storage: Cluster, part: str, queries: Sequence[int], flags: Sequence[str] = ()
) -> Comparison:
    """A group of each size. All run at once, so that they can take turns, and each keeps its caches."""
    with contextlib.ExitStack() as stack:
        sizes = sorted({1, *args.nodes})
        teams = {size: stack.enter_context(team(args, storage, f"{part}{size}", size, args.share, flags)) for size in sizes}
        variants = [Variant("1 node, off", 1, "off", "auto")]
        # A distributed plan has at least two partitions, and some rules of the optimizer need two. That gain is not the nodes'.
        if args.share.processors < 2:
            variants.append(Variant("1 node, off, 2 partitions", 1, "off", "auto", partitions=2))
        for size in args.nodes:
            variants += [Variant(f"{size} node{'s' * (size > 1)}, {mode}", size, mode, "auto") for mode in args.modes]
        return Rounds(args, [(teams[variant.nodes], variant) for variant in variants], queries).measure()


def speed(args: argparse.Namespace, storage: Cluster, results: Results) -> None:
    results.speed = on_teams(args, storage, "speed", args.queries)


def memory(args: argparse.Namespace, storage: Cluster, results: Results) -> None:
    with team(args, storage, "pages", 1) as alone:
        alone.choose("off", "off")
        for query in MEMORY_QUERIES:
            alone.run(validation_text(query, args.scale))
        time.sleep(GAUGE_SECONDS)
        results.pages_bytes = round(alone.metrics().total("quire_cache_memory_bytes", cache="compute"))
    if not results.pages_bytes:
        raise Failed("a compute node has no pages in memory after its queries")
    cache_kib = round(results.pages_bytes * CACHE_SHARE) >> 10
    results.cache_bytes = cache_kib << 10
    results.memory = on_teams(args, storage, "memory", MEMORY_QUERIES, ("--cache-memory", f"{cache_kib}KiB"))


def pushdown(args: argparse.Namespace, storage: Cluster, results: Results) -> None:
    results.cold = [cold(args, storage, name, query) for name, query in (SELECTIVE | OTHERS).items()]
    # A node for each setting, so that `auto` has to fill its cache by itself.
    with team(args, storage, "warm-off", 1) as off, team(args, storage, "warm-auto", 1) as auto:
        entrants = [(off, Variant("pushdown off", 1, "off", "off")), (auto, Variant("pushdown auto", 1, "off", "auto"))]
        results.warm = Rounds(args, entrants, args.queries).measure()


def pgbench(args: argparse.Namespace, storage: Cluster, results: Results) -> None:
    with team(args, storage, "pgbench", max(args.nodes)) as group:
        system = bank("Quire", group.url, PGBENCH_SCALE)

        def rate_with(mode: str, script: str) -> float:
            system.url = f"{group.url}?options=-cquire.distribute%3D{mode}%20-cquire.pushdown%3D{mode}"
            return system.rate(script, PGBENCH_CLIENTS, PGBENCH_SECONDS)

        for script in SCRIPTS:
            # It fills the caches.
            rate_with("auto", script)
            for number in range(args.repeats):
                rates = {mode: rate_with(mode, script) for mode in (("off", "auto") if number % 2 else ("auto", "off"))}
                results.rates.setdefault(script, []).append(rates["auto"] / rates["off"])


def cold(args: argparse.Namespace, storage: Cluster, name: str, query: str | int) -> Cold:
    sql = validation_text(query, args.scale) if isinstance(query, int) else query
    (off, theirs), (auto, ours) = (on_new_node(args, storage, mode, sql) for mode in ("off", "auto"))
    if isinstance(query, int):
        problem = difference(query, ours, theirs)
    elif name == TOP:
        # Which rows of the last price come is open.
        problem = None if [row[PRICE_COLUMN] for row in ours] == [row[PRICE_COLUMN] for row in theirs] else "other prices"
    else:
        problem = None if sorted(ours) == sorted(theirs) else f"{len(ours)} rows that are not the {len(theirs)} of off"
    return Cold(name, name in SELECTIVE, len(theirs), off, auto, problem)


def on_new_node(args: argparse.Namespace, storage: Cluster, mode: str, sql: str) -> tuple[Moved, list[Row]]:
    with team(args, storage, f"cold-{mode}", 1, flags=FORGETFUL) as new:
        new.choose("off", mode)
        before = new.metrics()
        ms, rows = new.run(sql)
        time.sleep(SETTLE_SECONDS)
        now = new.metrics()
    return Moved(ms, moved_bytes(before, now), since(before, now, SCAN_BYTES)), rows
