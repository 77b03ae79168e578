"""Queries of TPC-H on several variants in turn. The first variant is the local plan, whose answers all others must give."""

import argparse
import statistics
import sys
import time
from collections.abc import Iterable
from dataclasses import dataclass, field

import psycopg
from harness import Failed, since
from tpch.compare import Row, difference, difference_from_reference, reference
from tpch.texts import validation_text

from .team import DISTRIBUTED, FALLBACKS, Team, moved_bytes, said

# The second run of a query may still read pages that the first one has skipped.
WARM_UPS_MIN = 2


@dataclass
class Run:
    ms: float
    # Of all compute nodes of the variant. The kernel counts it in ticks of 10 ms.
    processor_ms: float
    moved_bytes: int
    is_distributed: bool
    has_fallen_back: bool


@dataclass
class Variant:
    title: str
    nodes: int
    distribute: str
    pushdown: str
    # 0 is a partition for each processor.
    partitions: int = 0
    # The timed runs, by query.
    runs: dict[int, list[Run]] = field(default_factory=dict)

    def ms(self, queries: Iterable[int]) -> float:
        """The sum of medians."""
        return sum(statistics.median(run.ms for run in self.runs[query]) for query in queries)

    def mean(self, figure: str) -> float:
        """Of one round of all queries."""
        return sum(statistics.mean(getattr(run, figure) for run in runs) for runs in self.runs.values())


@dataclass
class Comparison:
    variants: list[Variant]
    # Those that have always given the right answer. The others have no figures.
    queries: list[int]
    problems: list[str] = field(default_factory=list)

    def speed_up(self, variant: Variant, queries: list[int]) -> float:
        return self.variants[0].ms(queries) / variant.ms(queries)


def run_once(team: Team, variant: Variant, sql: str, pause_seconds: float) -> tuple[Run, list[Row]]:
    team.choose(variant.distribute, variant.pushdown, variant.partitions)
    before = team.metrics()
    time.sleep(pause_seconds)
    processor_ms = team.processor_ms()
    ms, rows = team.run(sql)
    processor_ms, now = team.processor_ms() - processor_ms, team.metrics()
    has_fallen_back = since(before, now, FALLBACKS) > 0
    is_distributed = since(before, now, DISTRIBUTED) > 0 and not has_fallen_back
    return Run(ms, processor_ms, moved_bytes(before, now), is_distributed, has_fallen_back), rows


class Rounds:
    def __init__(self, args: argparse.Namespace, entrants: list[tuple[Team, Variant]], queries: Iterable[int]) -> None:
        self.args, self.entrants = args, entrants
        self.comparison = Comparison([variant for _, variant in entrants], list(queries))
        self.answers: dict[int, list[Row]] = {}

    def measure(self) -> Comparison:
        """Warm-ups get a wider share, to be over sooner."""
        for share, count, is_timed in ((self.args.share.widened(), self.args.warm_ups, False), (self.args.share, self.args.repeats, True)):
            for team, _ in self.entrants:
                team.limit(share)
            for number in range(count):
                began = time.monotonic()
                for query in list(self.comparison.queries):
                    self.in_turn(query, number, is_timed)
                what = "round" if is_timed else "warm-up"
                print(f"  {what} {number + 1} of {count}: {time.monotonic() - began:.0f} s", file=sys.stderr, flush=True)
        return self.comparison

    def in_turn(self, query: int, number: int, is_timed: bool) -> None:
        """Each round begins with another variant; the very first with the local plan."""
        first = number % len(self.entrants)
        for team, variant in self.entrants[first:] + self.entrants[:first]:
            # What a node has used to report its metrics must not be taken from the query's first period.
            pause_seconds = 2 * self.args.share.period_ms / 1e3 if is_timed and team.quotas else 0.0
            try:
                run, rows = run_once(team, variant, validation_text(query, self.args.scale), pause_seconds)
            except psycopg.Error as error:
                if team.connection.closed:
                    raise Failed(f"Q{query}, {variant.title}: {said(error)}") from None
                return self.drop(query, variant, said(error))
            if problem := self.wrong(query, rows):
                return self.drop(query, variant, f"wrong answer: {problem}")
            if is_timed:
                variant.runs.setdefault(query, []).append(run)

    def wrong(self, query: int, rows: list[Row]) -> str | None:
        if query in self.answers:
            return difference(query, rows, self.answers[query])
        self.answers[query] = rows
        lines = reference(query, self.args.scale)
        return None if lines is None else difference_from_reference(query, rows, lines)

    def drop(self, query: int, variant: Variant, problem: str) -> None:
        self.comparison.problems.append(f"Q{query}, {variant.title}: {problem}")
        print(f"  {self.comparison.problems[-1]}", file=sys.stderr, flush=True)
        self.comparison.queries.remove(query)
        for one in self.comparison.variants:
            one.runs.pop(query, None)
