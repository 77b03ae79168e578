"""Recall and speed of searches for the nearest vectors, beside pgvector: `make bench WHAT=vectors`.

Exits non-zero when a
statement fails or a search does not use its index, not when a bar is missed.
"""

import argparse
from dataclasses import dataclass
from typing import Any

import harness
from harness import Failed

from . import data, measure
from .workload import COSINE, L2, LIMIT, Workload

METRICS = {"wordnet": COSINE, "fashion": L2}
PARTS = ["quire", "peer", "update", "peer-update", "tenfold"]
# With fewer rows, the narrowest filter leaves no choice, and Quire compares all vectors exactly.
ROWS_MIN = 200 * LIMIT


@dataclass(frozen=True)
class Bar:
    """A bound for Quire's figures whose titles begin with `titles`, or for their ratios to pgvector's."""

    titles: str
    bound: float
    is_minimum: bool = False
    is_ratio: bool = False

    def verdict(self, own: float | None, ratio: float | None) -> str:
        value = ratio if self.is_ratio else own
        text = f"at {'least' if self.is_minimum else 'most'} {self.bound:g}{' ×' if self.is_ratio else ''}"
        if value is None:
            return text
        return f"{text}: {'met' if (value >= self.bound if self.is_minimum else value <= self.bound) else 'MISSED'}"


# The first bar that matches applies.
BARS = [
    Bar("Recall", 0.98, is_minimum=True),
    Bar("Query, 1 % filter", 0.5, is_ratio=True),
    Bar("Query, ", 3, is_ratio=True),
    Bar("Load and index", 0.1, is_ratio=True),
    Bar("Index", 5),
    Bar("First query", 15),
    Bar("Answers without", 0),
]


def arguments() -> argparse.Namespace:
    made = harness.parser("vectors", __doc__)
    harness.option(made, "sets", list(METRICS), nargs="+", choices=list(METRICS), help="the data sets")
    harness.option(made, "rows", None, type=int, help="at most so many rows of each set")
    harness.option(made, "searches", 200, type=int, help="vectors that are held out of the table and searched for")
    harness.option(made, "skip", [], nargs="+", choices=PARTS, help="parts to leave out")
    harness.option(made, "timeout", 600.0, type=float, help="seconds to wait for the index and for seals")
    args = made.parse_args()
    if args.searches < 1 or (args.rows is not None and args.rows < ROWS_MIN):
        made.error(f"at least one search and {ROWS_MIN} rows are needed")
    return args


def number(value: float | None) -> str:
    return "" if value is None else f"{value:,.0f}" if value >= 100 else f"{value:.3g}"


def collected(label: str, figures: measure.Figures) -> dict[str, float]:
    """Prints each figure as it comes, so that a later failure loses none."""
    found = {}
    for title, value in figures:
        print(f"{label}: {title}: {number(value)}", flush=True)
        found[title] = value
    return found


def table(heading: str, quire: dict[str, float], peer: dict[str, float]) -> str:
    lines = [f"| {heading} | Quire | pgvector | Ratio | Bar |", "|---|---:|---:|---:|---|"]
    for title in quire | peer:
        own, other = quire.get(title), peer.get(title)
        ratio = own / other if own is not None and other and title.endswith((", s", ", ms")) else None
        verdict = next((bar.verdict(own, ratio) for bar in BARS if title.startswith(bar.titles)), "")
        lines.append(f"| {title} | {number(own)} | {number(other)} | {number(ratio)} | {verdict} |")
    return "\n".join(lines)


def one_set(args: argparse.Namespace, name: str) -> list[str]:
    """Measures a data set, saves its figures, and returns their tables."""
    vectors = data.shuffled(name, args.threads)
    work = Workload(METRICS[name], vectors[args.searches :][: args.rows], vectors[: args.searches])
    rows, dimensions = work.rows.shape
    if rows < ROWS_MIN:
        raise Failed(f"{args.searches} searches leave only {rows} rows of {name}")
    quire = {} if "quire" in args.skip else collected(f"{name}, Quire", measure.quire(args, name, work))
    peer = {} if "peer" in args.skip else collected(f"{name}, pgvector", measure.peer(args, name, work))
    tables = [table(f"{name}: {rows:,} rows of {dimensions} dimensions", quire, peer)]
    figures: dict[str, Any] = {"Quire": quire, "pgvector": peer}
    if not {"quire", "tenfold"} & set(args.skip):
        tenfold = collected(f"{name}, tenfold", measure.quire(args, f"{name}-tenfold", work.tenfold(), only_searches=True))
        figures["Quire, ten times the rows by perturbed copies"] = tenfold
        heading = f"| {name}: {10 * rows:,} rows, nine in ten of them perturbed copies | Quire |\n|---|---:|\n"
        tables.append(heading + "\n".join(f"| {title} | {number(value)} |" for title, value in tenfold.items()))
    sizes = {"rows": rows, "dimensions": dimensions, "searches": args.searches}
    harness.save(harness.conditions("vectors", args) | sizes | {"figures": figures}, args.out, f"vectors-{name}")
    return tables


def measured(args: argparse.Namespace) -> None:
    for name in args.sets:
        print("", *one_set(args, name), sep="\n\n", end="\n\n", flush=True)


if __name__ == "__main__":
    harness.conduct("vectors", arguments(), measured)
