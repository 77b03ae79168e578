"""Figures beside their bounds, as a table and as a file. A missed bound is shown, and fails nothing."""

import argparse
import math
from collections.abc import Iterable
from dataclasses import asdict, dataclass

import harness


@dataclass(frozen=True)
class Figure:
    what: str
    value: float
    at_least: float | None = None
    at_most: float | None = None

    def __str__(self) -> str:
        bound, is_met = "", True
        if self.at_least is not None:
            bound, is_met = f"at least {self.at_least:g}", self.value >= self.at_least
        elif self.at_most is not None:
            bound, is_met = f"at most {self.at_most:g}", self.value <= self.at_most
        value = f"{self.value:,.0f}" if abs(self.value) >= 100 else f"{self.value:.3g}"
        return f"| {self.what} | {value} | {bound and f'{bound}: ' + ('met' if is_met else 'MISSED')} |"


def ratio(one: float, other: float) -> float:
    """A ratio to nothing is no number, which meets no bound."""
    return one / other if other else math.nan


def report(args: argparse.Namespace, bench: str, part: str, figures: Iterable[Figure]) -> None:
    """Prints each figure as it comes, so that a later failure loses none."""
    print(f"\n| {part} | figure | bound |\n|---|---:|---|", flush=True)
    records = []
    for figure in figures:
        print(figure, flush=True)
        records.append(asdict(figure))
    harness.save(harness.conditions(bench, args) | {"figures": records}, args.out, f"{bench}-{part.replace(' ', '-')}")
