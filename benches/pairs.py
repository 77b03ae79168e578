"""One piece of work, timed in turn on Quire and on a peer."""

import statistics
from collections.abc import Callable
from typing import Any


def in_turn(what: str, peer: str, repeats: int, ours: Callable[[], float], theirs: Callable[[], float]) -> dict[str, Any]:
    """Each call gives its seconds. Prints the medians, and gives all figures for a report."""
    sides = [("Quire", ours), (peer, theirs)]
    seconds: dict[str, list[float]] = {name: [] for name, _ in sides}
    for _ in range(repeats):
        for name, work in sides:
            seconds[name].append(work())
        sides.reverse()
    our, their = map(statistics.median, seconds.values())
    print(f"{what}: Quire {our:.3f} s, {peer} {their:.3f} s: {our / their:.2f} of its time", flush=True)
    return {"what": what, "seconds": seconds, "ratio": our / their}
