"""The HTTP port of nodes, and their metrics."""

import math
import re
import urllib.request
from collections.abc import Iterable
from dataclasses import dataclass, field

# Until gauges, which are renewed every 2 s, show what was done.
GAUGE_SECONDS = 2.5
SAMPLE = re.compile(r"^(\w+)(?:\{(.*)\})? (\S+)$")
LABEL = re.compile(r'(\w+)="([^"]*)"')


def page(url: str, seconds_max: float = 10.0) -> str:
    with urllib.request.urlopen(url, timeout=seconds_max) as answer:
        return str(answer.read(), "utf-8")


@dataclass
class Metrics:
    """Samples of one or more nodes' /metrics."""

    samples: list[tuple[str, dict[str, str], float]] = field(default_factory=list)

    @classmethod
    def of(cls, texts: Iterable[str]) -> "Metrics":
        found = (SAMPLE.match(line) for text in texts for line in text.splitlines())
        return cls([(m[1], dict(LABEL.findall(m[2] or "")), float(m[3])) for m in found if m])

    def values(self, name: str, **labels: str) -> list[float]:
        """Those that have the labels; a counter that has not counted yet has no sample."""
        return [value for one, has, value in self.samples if one == name and labels.items() <= has.items()]

    def total(self, name: str, **labels: str) -> float:
        return math.fsum(self.values(name, **labels))

    def largest(self, name: str, **labels: str) -> float:
        return max(self.values(name, **labels), default=0.0)


def since(before: Metrics, now: Metrics, name: str, **labels: str) -> int:
    """What a counter has counted in between, on all nodes."""
    return round(now.total(name, **labels) - before.total(name, **labels))
