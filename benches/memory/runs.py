"""What one statement costs on each system, and the table of these costs."""

import argparse
import contextlib
import math
import time
from dataclasses import asdict, dataclass, field

import harness
from harness import Failed
from storage.figures import Figure, ratio
from tpch import memory
from tpch.compare import Row, same_cell
from tpch.systems import Quire, System

from .stage import Pair

MIB = 1 << 20
# The program and what the limit does not count may add this much to it.
RSS_FACTOR_MAX = 1.25
RSS_MORE_MIB = 256
ERROR_CHARACTERS_MAX = 200
HEADER = """
| statement | Quire s | DuckDB s | ratio | Quire's processor s | DuckDB's | Quire's RSS MiB | DuckDB's | spilled MiB | from storage MiB |
|---|---:|---:|---:|---:|---:|---:|---:|---:|---:|"""


@dataclass
class Run:
    """One that failed has no seconds, and so meets no bound."""

    seconds: float = math.nan
    processor_seconds: float = 0
    rss_mib: float = 0
    error: str = ""
    rows: list[Row] = field(default_factory=list)


@dataclass
class Comparison:
    name: str
    quire: Run
    duckdb: Run
    spilled_mib: float
    fetched_mib: float

    @property
    def ratio(self) -> float:
        return ratio(self.quire.seconds, self.duckdb.seconds)

    @property
    def has_answers(self) -> bool:
        return not (self.quire.error or self.duckdb.error)

    def __str__(self) -> str:
        runs = (self.quire, self.duckdb)
        cells = [self.name, *("fails" if run.error else f"{run.seconds:.2f}" for run in runs)]
        cells += [f"{self.ratio:.2f}" if self.has_answers else "", *(f"{run.processor_seconds:.2f}" for run in runs)]
        cells += [f"{mib:,.0f}" for mib in (self.quire.rss_mib, self.duckdb.rss_mib, self.spilled_mib, self.fetched_mib)]
        return f"| {' | '.join(cells)} |"


def first_line(error: Exception) -> str:
    return str(error).partition("\n")[0][:ERROR_CHARACTERS_MAX]


def peak_mib(system: System) -> float:
    """A process that has ended has no peak, and so meets no bound."""
    return sum(memory.peaks(system.pids).values()) / MIB or math.nan


def rss_figure(args: argparse.Namespace, what: str, mib: float) -> Figure:
    return Figure(f"{what}: peak RSS, MiB", mib, at_most=RSS_FACTOR_MAX * args.limit_mib + RSS_MORE_MIB)


def processor_seconds(system: System) -> float:
    return sum(map(memory.processor_seconds, system.pids.values()))


def attempt(system: System, sql: str) -> Run:
    try:
        elapsed_ms, rows = system.run(sql)
    except Failed as error:
        return Run(error=first_line(error))
    return Run(elapsed_ms / 1e3, rows=rows)


def measure(system: System, sql: str) -> Run:
    system.reset_peak()
    before = processor_seconds(system)
    run = attempt(system, sql)
    run.processor_seconds = processor_seconds(system) - before
    run.rss_mib = peak_mib(system)
    return run


def median_run(runs: list[Run]) -> Run:
    """With the highest peak of all. One failure fails them all."""
    failed = [run for run in runs if run.error]
    chosen = failed[0] if failed else sorted(runs, key=lambda run: run.seconds)[len(runs) // 2]
    chosen.rss_mib = max(run.rss_mib for run in runs)
    return chosen


def profile_figures(quire: Quire, sql: str) -> list[float]:
    """Asks the profiles of the node's slow queries, if it still answers."""
    with contextlib.suppress(Failed):
        return [float(cell) for cell in quire.run(sql)[1][0]]
    return [math.nan, math.nan]


def compare(pair: Pair, name: str, sql: str, repeats: int) -> Comparison:
    """Runs it on both systems in turn, and prints its line of the table."""
    began = time.time()
    turns = [(measure(pair.quire, sql), measure(pair.duckdb, sql)) for _ in range(repeats)]
    sums = f"SELECT coalesce(sum(spilled_bytes), 0), coalesce(sum(bytes_remote), 0) FROM quire_profiles WHERE ended > to_timestamp({began})"
    spilled, fetched = (total / repeats / MIB for total in profile_figures(pair.quire, sums))
    ours, theirs = (median_run(list(runs)) for runs in zip(*turns, strict=True))
    comparison = Comparison(name, ours, theirs, spilled, fetched)
    print(comparison, flush=True)
    return comparison


def finish_table(args: argparse.Namespace, part: str, comparisons: list[Comparison]) -> None:
    """Says why statements have failed, and saves the table."""
    records = [asdict(one) for one in comparisons]
    for record in records:
        for system in ("quire", "duckdb"):
            del record[system]["rows"]
            if record[system]["error"]:
                print(f"{record['name']} fails on {system}: {record[system]['error']}")
    conditions = harness.conditions("memory", args) | {"scale": args.scale, "limit_mib": args.limit_mib}
    harness.save(conditions | {"runs": records}, args.out, f"memory-{part}-runs")


def check_rows(args: argparse.Namespace, name: str, ours: Run, theirs: Run, is_approximate: bool) -> None:
    if ours.error or theirs.error:
        return
    cells, expected = ([cell for row in run.rows for cell in row] for run in (ours, theirs))
    if len(cells) != len(expected) or not all(same_cell(a, b, is_approximate) for a, b in zip(cells, expected, strict=True)):
        args.wrong_answers.append(f"{name}: {ours.rows} instead of {theirs.rows}")
