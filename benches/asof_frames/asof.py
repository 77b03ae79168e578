"""Each trade with the last quote before it: beside DuckDB, and then with too little memory."""

import argparse
import dataclasses
import time
from typing import Any

import harness
from pairs import in_turn

from .stage import Stage, Table, report, seconds_of, staged

BAR = 1.0
SYMBOLS = 10_000
DAY_MICROSECONDS = 86_400_000_000
MIDNIGHT = "TIMESTAMPTZ '2024-03-01 00:00:00+00'"
# A prime, by which the numbers of the quotes are shuffled. No two quotes have the same time, so the answer has no ties.
SHUFFLE = 2_654_435_761
# A quote's time and bid take at least so much memory.
QUOTE_BYTES_MIN = 16


@dataclasses.dataclass(frozen=True)
class Shape:
    name: str
    quotes: str
    has_key: bool

    def statement(self, join: str) -> str:
        return f"SELECT count(*), count(q.bid), sum(q.bid * t.size) FROM trades t {join}"

    @property
    def quire(self) -> str:
        return self.statement(f"ASOF JOIN {self.quotes} q MATCH_CONDITION (t.at >= q.at){' ON t.symbol = q.symbol' if self.has_key else ''}")

    @property
    def duckdb(self) -> str:
        return self.statement(f"ASOF LEFT JOIN {self.quotes} q ON {'t.symbol = q.symbol AND ' if self.has_key else ''}t.at >= q.at")


SHAPES = (
    Shape("by symbol, a tenth as many quotes", "few_quotes", has_key=True),
    Shape("by symbol, as many quotes", "quotes", has_key=True),
    Shape("without a key, as many quotes", "quotes", has_key=False),
)


def quotes(rows: int) -> Table:
    at = f"{MIDNIGHT} + to_microseconds(i * {SHUFFLE} % {rows} * {DAY_MICROSECONDS // rows})"
    return Table('symbol text, "at" timestamptz, bid numeric(9, 2)', f"'S' || hash(i * 5 + 1) % {SYMBOLS}, {at}, hash(i * 5 + 2) % 100000 / 100", rows)


def trades(rows: int) -> Table:
    at = f"{MIDNIGHT} + to_microseconds((hash(i * 5 + 3) % {DAY_MICROSECONDS})::bigint)"
    return Table('symbol text, "at" timestamptz, size int', f"'S' || hash(i * 5 + 4) % {SYMBOLS}, {at}, 1 + hash(i * 5) % 500", rows)


def beside_duckdb(args: argparse.Namespace, stage: Stage, shape: Shape, expected: object) -> dict[str, Any]:
    with stage.connect() as quire:

        def run_quire() -> None:
            harness.expect(shape.name, harness.row(quire, shape.quire), expected)

        run_quire()
        return in_turn(shape.name, "DuckDB", args.repeats, seconds_of(run_quire), seconds_of(lambda: stage.peer.sql(shape.duckdb).fetchall()))


def under_the_limit(args: argparse.Namespace, stage: Stage, shape: Shape, expected: object) -> dict[str, Any]:
    what = f"{shape.name}, in {args.limit_mib} MiB"
    with stage.connect() as quire:
        (began,) = harness.row(quire, "SELECT now()")
        started = time.perf_counter()
        harness.expect(what, harness.row(quire, shape.quire), expected)
        seconds = time.perf_counter() - started
        (spilled,) = harness.row(quire, "SELECT coalesce(sum(spilled_bytes), 0)::bigint FROM quire_profiles WHERE ended > %s", began)
    print(f"{what}: Quire {seconds:.3f} s, {spilled >> 20:,} MiB spilled", flush=True)
    harness.require(spilled or args.rows * QUOTE_BYTES_MIN <= args.limit_mib << 20, f"{what}: the quotes cannot fit, yet nothing was spilled")
    return {"what": what, "seconds": {"Quire": [seconds]}, "spilled_bytes": spilled}


def asof(args: argparse.Namespace) -> str:
    with staged(args, {"trades": trades(args.rows), "quotes": quotes(args.rows), "few_quotes": quotes(max(args.rows // 10, 1))}) as stage:
        answers = {shape: stage.peer.sql(shape.duckdb).fetchall()[0] for shape in SHAPES}
        timed = [beside_duckdb(args, stage, shape, answers[shape]) for shape in SHAPES]
        stage.cluster.compute.flags = ["--memory-limit", f"{args.limit_mib}MiB"]
        stage.cluster.compute.restart()
        limited = [under_the_limit(args, stage, shape, answers[shape]) for shape in SHAPES if shape.quotes == "quotes"]
    return "the slowest shape takes " + report(args, "asof", timed + limited, max(case["ratio"] for case in timed), BAR)
