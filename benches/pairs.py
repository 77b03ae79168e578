"""One piece of work, timed in turn on Quire and on a peer, which may be another version of the program."""

import argparse
import contextlib
import statistics
from collections.abc import Callable, Iterable, Iterator
from typing import Any, TypeVar

import harness
from harness import Dev

K = TypeVar("K")
T = TypeVar("T")


def alternately(rounds: int, sides: Iterable[K], measure: Callable[[K], T]) -> dict[K, list[T]]:
    """The figures of each side. Each goes first in turn, because a run inherits the background work of the last one."""
    figures: dict[K, list[T]] = {side: [] for side in sides}
    order = list(figures)
    for _ in range(rounds):
        for side in order:
            figures[side].append(measure(side))
        order.append(order.pop(0))
    return figures


def in_turn(what: str, peer: str, repeats: int, ours: Callable[[], float], theirs: Callable[[], float]) -> dict[str, Any]:
    """Each call gives its seconds. Prints the medians, and gives all figures for a report."""
    sides = {"Quire": ours, peer: theirs}
    seconds = alternately(repeats, sides, lambda name: sides[name]())
    our, their = map(statistics.median, seconds.values())
    print(f"{what}: Quire {our:.3f} s, {peer} {their:.3f} s: {our / their:.2f} of its time", flush=True)
    return {"what": what, "seconds": seconds, "ratio": our / their}


def versions_parser(name: str, description: str | None) -> argparse.ArgumentParser:
    made = harness.parser(name, description)
    made.add_argument("--before", type=harness.path, required=True, help="the other program")
    return made


@contextlib.contextmanager
def both_versions(args: argparse.Namespace, *flags: str) -> Iterator[list[Dev]]:
    """Runs `quire dev` of the other program, which is called before, and of this one, which is called now."""
    programs = {"before": args.before, "now": args.quire}
    before, now = (Dev(program, args.work / name, args.logs / f"{name}.log", *flags) for name, program in programs.items())
    with before, now:
        yield [before, now]
