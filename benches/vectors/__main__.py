"""Recall and speed of searches for the nearest vectors, beside pgvector: `make bench WHAT=vectors`.

Exits non-zero when a statement fails or a search does not use its index, not when a bar is missed.
"""

import argparse
from dataclasses import dataclass

import harness
from harness import Failed

from . import data, measure
from .report import Bar, collected, table
from .streamed import Streamed
from .workload import COSINE, L2, LIMIT, Metric, Workload

# Each of these includes the part `quire`.
QUIRE_PARTS = {"quire", "before", "new-node", "partitions", "update", "tenfold"}
PEER_PARTS = {"peer", "peer-update"}
PARTS = sorted(QUIRE_PARTS | PEER_PARTS)
# With fewer rows, the narrowest filter leaves no choice, and Quire compares all vectors exactly.
ROWS_MIN = 200 * LIMIT
MILLION = 1_000_000
RECALL_MIN = 0.98

BARS = [
    Bar("Recall", RECALL_MIN, is_minimum=True),
    Bar("Answers without", 0),
    Bar("Fewest different rows", measure.PAGES * LIMIT, is_minimum=True),
]
MAIN_BARS = [
    *BARS,
    Bar("Query, 1 % filter", 0.5, is_ratio=True),
    Bar("Query, ", 3, is_ratio=True),
    Bar("Load and index", 0.15, is_ratio=True),
    Bar("Index", 5),
    Bar("First query", 15),
    Bar("Time as a multiple of the earlier", 1.3),
    Bar("Four partitions as a multiple", 1.5),
]
GROWTH_BARS = [
    *BARS,
    Bar("Query, no filter", 3, is_ratio=True),
    Bar("New queries", 3, is_ratio=True),
    Bar("First query of a new node, no filter", 20),
]


@dataclass(frozen=True)
class DataSet:
    metric: Metric
    parts: set[str]
    bars: list[Bar]


SETS = {
    "wordnet": DataSet(COSINE, set(PARTS), MAIN_BARS),
    "fashion": DataSet(L2, set(PARTS), MAIN_BARS),
    "bert": DataSet(COSINE, {"quire", "peer"}, BARS),
    "multilingual": DataSet(COSINE, {"quire", "peer"}, BARS),
    "clusters": DataSet(L2, {"quire", "peer"}, BARS),
    "groups": DataSet(COSINE, {"quire", "peer"}, BARS),
    "tight-groups": DataSet(COSINE, {"quire", "peer"}, BARS),
    "million": DataSet(L2, {"quire", "peer", "new-node", "tenfold"}, [*BARS, Bar("Same recall: query", 2, is_ratio=True)]),
}


def chosen_parts(args: argparse.Namespace, name: str) -> set[str]:
    parts = (SETS[name].parts & set(args.only)) - set(args.skip)
    if "quire" in args.skip:
        parts -= QUIRE_PARTS
    if "peer" in args.skip:
        parts -= PEER_PARTS
    if "update" in args.skip:
        parts.discard("peer-update")
    if not args.before:
        parts.discard("before")
    return parts


def arguments() -> argparse.Namespace:
    made = harness.parser("vectors", __doc__)
    harness.option(made, "sets", list(SETS), nargs="+", choices=list(SETS), help="the data sets")
    harness.option(made, "rows", None, type=int, help="at most so many rows of each set")
    harness.option(made, "searches", data.SEARCHES, type=int, help="vectors that are held out of the table and searched for")
    harness.option(made, "only", PARTS, nargs="+", choices=PARTS, help="the parts to run, on the sets that have them")
    harness.option(made, "skip", [], nargs="+", choices=PARTS, help="parts to leave out, with those that need them")
    harness.option(made, "timeout", 1800.0, type=float, help="seconds to wait for the index and for seals")
    made.add_argument("--before", type=harness.path, help="an earlier program for the part before; FROM= of make")
    args = made.parse_args()
    if args.searches < 1 or (args.rows is not None and args.rows < ROWS_MIN):
        made.error(f"at least one search and {ROWS_MIN} rows are needed")
    if not any(chosen_parts(args, name) for name in args.sets):
        made.error("these sets have none of these parts; the part before needs --before")
    return args


def workload(args: argparse.Namespace, name: str) -> measure.Work:
    if name == "million":
        return Streamed(min(args.rows or MILLION, MILLION), args.searches)
    vectors = data.shuffled(name, args.threads)
    work = Workload(SETS[name].metric, vectors[args.searches :][: args.rows], vectors[: args.searches])
    if work.count < ROWS_MIN:
        raise Failed(f"{args.searches} searches leave only {work.count} rows of {name}")
    return work


def one_set(args: argparse.Namespace, name: str, parts: set[str]) -> None:
    """Measures a data set, prints its tables and saves its figures."""
    work = workload(args, name)
    is_streamed = isinstance(work, Streamed)
    searches, dimensions = work.queries.shape
    quire = collected(f"{name}, Quire", measure.quire(args, name, work, parts)) if parts & QUIRE_PARTS else {}
    wanted_recall = quire.get("Recall, no filter", RECALL_MIN) if is_streamed else None
    peer = collected(f"{name}, pgvector", measure.peer(args, name, work, parts, wanted_recall)) if parts & PEER_PARTS else {}
    if is_streamed and quire and peer:
        quire |= {"Same recall: recall": quire["Recall, no filter"], "Same recall: query, ms": quire["Query, no filter, parameter, ms"]}
    figures = {"Quire": quire, "pgvector": peer}
    print(f"\n{table(f'{name}: {work.count:,} rows of {dimensions} dimensions', figures, SETS[name].bars)}\n", flush=True)
    if "tenfold" in parts:
        further_parts = {"new-node"} if is_streamed else set()
        tenfold = collected(f"{name}, tenfold", measure.quire(args, f"{name}-tenfold", work.tenfold(), further_parts))
        figures["Quire, ten times the rows" + ("" if is_streamed else " by perturbed copies")] = tenfold
        comparable = {title: quire[title] for title in tenfold if title in quire}
        columns = {f"{10 * work.count:,} rows": tenfold, f"{work.count:,} rows": comparable}
        print(f"\n{table(f'{name} on Quire', columns, GROWTH_BARS if is_streamed else [])}\n", flush=True)
    sizes = {"rows": work.count, "dimensions": dimensions, "searches": searches}
    harness.save(harness.conditions("vectors", args) | sizes | {"figures": figures}, args.out, f"vectors-{name}")


def measured(args: argparse.Namespace) -> None:
    for name in args.sets:
        if parts := chosen_parts(args, name):
            one_set(args, name, parts)


if __name__ == "__main__":
    harness.conduct("vectors", arguments(), measured)
