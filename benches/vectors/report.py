"""Figures of Quire and a peer as a table, with their bars. The benchmark of text search prints its figures with this too."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

Figures = Iterator[tuple[str, float]]


@dataclass(frozen=True)
class Bar:
    """A bound for Quire's figures whose titles begin with `titles`, or for their ratios to the peer's."""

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


def number(value: float | None) -> str:
    return "" if value is None else f"{value:,.0f}" if value >= 100 else f"{value:.3g}"


def collected(label: str, figures: Figures) -> dict[str, float]:
    """Prints each figure as it comes, so that a later failure loses none."""
    found = {}
    for title, value in figures:
        print(f"{label}: {title}: {number(value)}", flush=True)
        found[title] = value
    return found


def table(heading: str, columns: dict[str, dict[str, float]], bars: Sequence[Bar]) -> str:
    """Compares the first of two named columns with the second. The first bar that matches a title applies."""
    measured, peer = columns.values()
    lines = [f"| {heading} | {' | '.join(columns)} | Ratio | Bar |", "|---|---:|---:|---:|---|"]
    for title in measured | peer:
        own = measured.get(title)
        other = peer.get(title)
        ratio = own / other if own is not None and other and title.endswith((", s", ", ms")) else None
        verdict = next((bar.verdict(own, ratio) for bar in bars if title.startswith(bar.titles)), "")
        lines.append(f"| {title} | {number(own)} | {number(other)} | {number(ratio)} | {verdict} |")
    return "\n".join(lines)
