"""The tables, as text and as one HTML page with plots."""

import argparse
import math
from dataclasses import dataclass

from harness import machine
from tpch import page
from tpch.page import COLOURS, LEFT, RIGHT, ROW, WIDTH, esc
from tpch.summary import Bar

from .bars import SCALE_MIN
from .measure import Comparison, Variant
from .parts import Cold, Results

MB = 1e6
MARKS = "L: some run was local; F: some run fell back to the local plan."


@dataclass
class Section:
    title: str
    note: str
    # The first has the names of the columns.
    rows: list[list[str]]
    plot: str = ""

    def text(self) -> str:
        widths = [max(map(len, column)) for column in zip(*self.rows, strict=True)]
        lines = ("  ".join([row[0].ljust(widths[0]), *map(str.rjust, row[1:], widths[1:])]) for row in self.rows)
        return "\n".join(["", self.title, self.note, *(line.rstrip() for line in lines)])

    def html(self) -> str:
        return f"<h2>{esc(self.title)}</h2>\n<p>{esc(self.note)}</p>\n{self.plot}{page.table(self.rows[0], self.rows[1:])}"


def mark(variant: Variant, query: int) -> str:
    if any(run.has_fallen_back for run in variant.runs[query]):
        return "F"
    return " " if variant.distribute == "off" or all(run.is_distributed for run in variant.runs[query]) else "L"


def times(comparison: Comparison) -> list[list[str]]:
    local, *others = comparison.variants

    def row(name: str, queries: list[int], marks: list[str]) -> list[str]:
        cells = (f"{one.ms(queries):.0f} ({comparison.speed_up(one, queries):.2f}×) {m}" for one, m in zip(others, marks, strict=True))
        return [name, f"{local.ms(queries):.0f}", *cells]

    rows = [["", *(one.title for one in comparison.variants)]]
    rows += [row(f"Q{query}", [query], [mark(one, query) for one in others]) for query in comparison.queries]
    rows.append(row("sum", comparison.queries, [" "] * len(others)))
    local_ms = local.mean("processor_ms")
    used = (f"{one.mean('processor_ms'):.0f} ({one.mean('processor_ms') / max(local_ms, 1):.2f}×)  " for one in others)
    rows.append(["processor time", f"{local_ms:.0f}", *used])
    moved = (f"{one.mean('moved_bytes') / MB:.1f}  " for one in others)
    return [*rows, ["MB from storage", f"{local.mean('moved_bytes') / MB:.1f}", *moved]]


def plot(comparison: Comparison) -> str:
    """A row for each query and one for their sum, with a bar for each variant: its speed-up."""
    others = comparison.variants[1:]
    groups = {f"Q{query}": [query] for query in comparison.queries} | {"sum": comparison.queries}
    values = {name: [comparison.speed_up(one, queries) for one in others] for name, queries in groups.items()}
    most = math.ceil(max(*(max(row) for row in values.values()), *(one.nodes for one in others)))
    unit, thickness = (WIDTH - LEFT - RIGHT) / most, 6.0
    step = max(ROW, thickness * (len(others) + 1.5))
    bottom = step * len(values)
    parts = []
    for tick in range(0, most + 1, math.ceil(most / 10)):
        x = LEFT + tick * unit
        parts.append(f'<line class=grid x1={x:.1f} x2={x:.1f} y1=0 y2="{bottom:.0f}"/>')
        parts.append(f"<text class=axis x={x:.1f} y={bottom + ROW / 2:.0f}>{tick} ×</text>\n")
    for row, (name, speed_ups) in enumerate(values.items()):
        middle = (row + 0.5) * step
        parts.append(f"<text class=q x={LEFT - 8:.0f} y={middle:.1f}>{name}</text>\n")
        for index, value in enumerate(speed_ups):
            y = middle + (index - len(others) / 2) * thickness
            shape = f"class=c{index % COLOURS} x={LEFT} y={y:.1f} width={value * unit:.1f} height={thickness - 1}"
            parts.append(f"<rect {shape}><title>{esc(others[index].title)}, {name}: {value:.2f} ×</title></rect>\n")
    parts.append(f'<line class=mark x1={LEFT + unit:.1f} x2={LEFT + unit:.1f} y1=0 y2="{bottom:.0f}"/>\n')
    return page.legend([{"title": one.title} for one in others]) + page.svg(bottom + ROW, "speed-up of each query", parts)


def cold_row(one: Cold) -> list[str]:
    moved = (f"{count / MB:.2f}" for count in (one.off.bytes, one.auto.bytes, one.auto.scan_bytes))
    return [one.name, f"{one.rows:,}", *moved, f"{one.share:.3f}", f"{one.off.ms:.0f}", f"{one.auto.ms:.0f}"]


def sections(args: argparse.Namespace, results: Results, bars: list[Bar]) -> list[Section]:
    found = []
    medians = f"Milliseconds, the median of {args.repeats}, and speed-ups."
    shares = f"Each node has {args.share.processors:g} processors. {medians} {MARKS}"
    if (speed := results.speed) and speed.queries:
        found.append(Section("Speed", shares, times(speed), plot(speed)))
    if (memory := results.memory) and memory.queries:
        sizes = f"The queries read {results.pages_bytes / MB:.1f} MB of decoded pages, and each node caches {results.cache_bytes / MB:.1f} MB."
        found.append(Section("Gain from memory and processors together", f"{sizes}\n{shares}", times(memory), plot(memory)))
    if results.cold:
        columns = ["", "rows", "MB, off", "MB, auto", "of them filtered", "auto / off", "ms, off", "ms, auto"]
        found.append(Section("Pushdown, cold", "From storage to a new compute node.", [columns, *map(cold_row, results.cold)]))
    if (warm := results.warm) and warm.queries:
        found.append(Section("Pushdown, warm", f"One node without a quota. {medians}", times(warm)))
    if bars:
        rows = [[bar.what, f"{bar.value:.3f}", f"at {'least' if bar.least else 'most'} {bar.bound:g}", "met" if bar.met else "**missed**"] for bar in bars]
        note = f"{sum(bar.met for bar in bars)} of {len(bars)} are met."
        note += f" Those of speed are meant for scale {SCALE_MIN:g} and above." if results.speed and args.scale < SCALE_MIN else ""
        found.append(Section("Bars", note, [["", "measured", "bar", ""], *rows]))
    return found


def html(args: argparse.Namespace, day: str, shown: list[Section], problems: list[str]) -> str:
    title, about = f"One query on many compute nodes: TPC-H at scale {args.scale:g}", machine()
    method = f"{day}. Storage, compute and the client share {about['cpus']} processors ({about['cpu']})."
    wrong = (f"<p class=bad>{esc(problem)}</p>\n" for problem in problems)
    opening = f"{page.head(title)}<h1>{esc(title)}</h1>\n<p>{esc(method)}</p>\n"
    return "".join([opening, *wrong, *(section.html() for section in shown), "</main>\n"])
