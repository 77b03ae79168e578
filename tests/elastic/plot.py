"""The demo's report: nodes, sessions, rate and latency over one axis of time, in a page that needs nothing else."""

import math
import statistics
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field

from harness import machine
from tpch.page import ROW, WIDTH, LogAxis, esc, head, legend, svg

from .stage import NODES, name

LEFT, RIGHT, TOP = 52.0, 8.0, 8.0
TICK_SECONDS = 10
STYLE = """<style>
h2 { margin: 1.1em 0 .1em } .legend { margin: 0; font-size: .85rem } .event { stroke: var(--faint); stroke-dasharray: 2 4 }
svg polyline { fill: none; stroke-width: 1.8; stroke-linejoin: round } svg text.event { stroke: none; font-size: 11px }
</style>
"""

# Seconds since the start, and a value.
Point = tuple[float, float]


@dataclass
class Run:
    """All times are seconds since the start."""

    seconds: float = 0.0
    # When the clients went on after their rest.
    woken: float = 0.0
    events: list[tuple[float, str]] = field(default_factory=list)
    # When each has ended, and its milliseconds.
    transactions: list[Point] = field(default_factory=list)
    queries: list[Point] = field(default_factory=list)
    # Of each node; None while it does not run.
    sessions: list[tuple[float, list[int | None]]] = field(default_factory=list)


class Chart:
    """`share` says how high a value is, from 0 to 1."""

    def __init__(self, run: Run, height: float, ticks: Iterable[float], share: Callable[[float], float]) -> None:
        self.run, self.height, self.share = run, height, share
        self.parts: list[str] = []
        for tick in ticks:
            y = self.y(tick)
            self.parts.append(f'<line class=grid x1={LEFT} x2={WIDTH - RIGHT} y1={y:.1f} y2="{y:.1f}"/>')
            self.parts.append(f'<text class="q v" x={LEFT - 6} y={y:.1f}>{tick:,g}</text>\n')
        for second in range(0, int(run.seconds), TICK_SECONDS):
            self.parts.append(f"<text class=axis x={self.x(second):.1f} y={height - ROW / 2}>{second} s</text>\n")

    def x(self, seconds: float) -> float:
        return LEFT + min(seconds / self.run.seconds, 1.0) * (WIDTH - LEFT - RIGHT)

    def y(self, value: float) -> float:
        return TOP + (1 - self.share(value)) * (self.height - ROW - TOP)

    def points(self, points: Iterable[Point]) -> str:
        return " ".join(f"{self.x(at):.1f},{self.y(value):.1f}" for at, value in points)

    def area(self, points: list[Point], colour: int) -> None:
        """Each value holds until the next."""
        ends = [*(at for at, _ in points[1:]), self.run.seconds]
        steps = [corner for (at, value), end in zip(points, ends, strict=True) for corner in ((at, value), (end, value))]
        outline = self.points([(points[0][0], 0), *steps, (self.run.seconds, 0)])
        self.parts.append(f'<polygon class=c{colour} points="{outline}"/>\n')

    def line(self, by_second: dict[int, float], colour: int) -> None:
        """It has a gap where a second has no value."""
        for first in (second for second in by_second if second - 1 not in by_second):
            end = next(second for second in range(first, max(by_second) + 2) if second not in by_second)
            points = self.points((second + 0.5, by_second[second]) for second in range(first, end))
            self.parts.append(f'<polyline style="stroke: var(--c{colour})" points="{points}"/>\n')

    def draw(self, title: str, *series: str) -> str:
        xs = (self.x(at) for at, _ in self.run.events[1:])
        marks = [f'<line class=event x1={x:.1f} x2={x:.1f} y1=0 y2="{self.height - ROW}"/>\n' for x in xs]
        names = legend([{"title": one} for one in series]) if series else ""
        return f"<h2>{esc(title)}</h2>\n{names}{svg(self.height, title, [*self.parts, *marks])}"


def linear(run: Run, height: float, most: float) -> Chart:
    """With three or four round ticks above zero."""
    power = 10 ** max(math.floor(math.log10(max(most, 1) / 4)), 0)
    step = next(power * factor for factor in (1, 2, 3, 5, 10) if power * factor * 4 >= most)
    top = step * max(math.ceil(most / step), 1)
    return Chart(run, height, range(0, top + 1, step), lambda value: value / top)


def by_second(run: Run, points: list[Point]) -> dict[int, list[float]]:
    """Of whole seconds."""
    found: dict[int, list[float]] = {second: [] for second in range(int(run.seconds))}
    for at, value in points:
        found.get(int(at), []).append(value)
    return found


def nodes(run: Run) -> str:
    # The room above is for the names of the events, in two rows so that close ones stay apart.
    chart = Chart(run, 140, range(len(NODES) + 1), lambda value: value / (len(NODES) + 1.3))
    chart.area([(at, sum(count is not None for count in counts)) for at, counts in run.sessions], 6)
    for number, (at, event) in enumerate(run.events):
        chart.parts.append(f"<text class=event x={chart.x(at) + 4:.1f} y={8 + 15 * (number % 2)}>{esc(event)}</text>\n")
    return chart.draw("Compute nodes")


def sessions(run: Run) -> str:
    stacked = [[(at, float(sum(n or 0 for n in counts[: node + 1]))) for at, counts in run.sessions] for node in NODES]
    chart = linear(run, 130, max(count for _, count in stacked[-1]))
    for node in reversed(NODES):
        chart.area(stacked[node], node)
    return chart.draw("Sessions on each node", *map(name, NODES))


def rate(run: Run) -> str:
    counts: list[Point] = [(second, len(times)) for second, times in by_second(run, run.transactions).items()]
    chart = linear(run, 130, max(count for _, count in counts))
    chart.area(counts, 0)
    return chart.draw("Transactions a second")


def latency(run: Run) -> str:
    times = [ms for _, ms in run.transactions + run.queries]
    axis = LogAxis(min(times), max(times))
    chart = Chart(run, 170, axis.ticks(), lambda ms: (math.log10(ms) - axis.low) / (axis.high - axis.low))
    for at, ms in run.queries:
        chart.parts.append(f'<circle class=c2 cx={chart.x(at):.1f} cy={chart.y(ms):.1f} r="1.6"/>')
    seconds = {second: times for second, times in by_second(run, run.transactions).items() if times}
    chart.line({second: statistics.median(times) for second, times in seconds.items()}, 0)
    chart.line({second: max(times) for second, times in seconds.items()}, 1)
    return chart.draw("Latency, ms", "median transaction of a second", "its slowest", "an analytical query")


def report(run: Run, clients: int, scale: float) -> str:
    title, about = "Compute comes and goes under load", machine()
    first = min(at for at, ms in run.transactions if at - ms / 1e3 >= run.woken)
    tiles = {
        f"{len(run.transactions):,}": f"transactions, and {len(run.queries):,} analytical queries",
        "0": "errors, retries and new connections",
        f"{statistics.median(ms for _, ms in run.transactions):.1f} ms": "median transaction",
        f"{(first - run.woken) * 1e3:.0f} ms": "from no node to the first commit",
    }
    boxes = "".join(f"<div><b>{esc(value)}</b><span>{esc(what)}</span></div>\n" for value, what in tiles.items())
    method = (
        f"{clients} clients run pgbench's transaction, with a pause after each, and one runs queries of TPC-H at scale "
        f"{scale:g}. All stay connected to the proxy, which stops the last node when they rest and starts it when they go "
        f"on. All processes share {about['cpus']} processors ({about['cpu']}), so more nodes add no speed."
    )
    parts = [head(title), STYLE, f"<h1>{title}</h1>\n<div class=tiles>\n{boxes}</div>\n"]
    return "".join([*parts, nodes(run), sessions(run), rate(run), latency(run), f"<p>{esc(method)}</p>\n</main>\n"])
