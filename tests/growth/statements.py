"""Statements that are drawn from the templates of shapes.sql, and their simpler neighbours."""

import pathlib
import random
import re
from collections.abc import Callable
from dataclasses import dataclass, replace

from .tables import SPREADS, TYPES, Tables

LINES = pathlib.Path(__file__).with_name("shapes.sql").read_text().splitlines()
SHAPES = dict(line.split(": ", 1) for line in LINES if line and not line.startswith("--"))
CHOICE = re.compile(r"\{([^{}]*)\}")
NAME = re.compile(r"\$([a-z]+)")
# What a name may stand for, the simplest first.
KEYS = {"k": list(SPREADS), "j": list(reversed(SPREADS)), "r": ["few", "one", "skew"], "u": ["uniq", "many"]}
# A list has an item for so many rows. Both servers parse some forms by recursion, so these are shorter.
LISTS: dict[str, tuple[int, str, Callable[[int], str]]] = {
    "list": (5, ", ", str),
    "texts": (5, ", ", lambda number: f"'a key with a long start {number}'"),
    "rows": (5, ", ", lambda number: f"({number})"),
    "pairs": (50, ", ", lambda number: f"({number}, {number % 4})"),
    "ors": (50, " OR ", lambda number: f"uniq_int = {number}"),
    "whens": (50, " ", lambda number: f"WHEN {number} THEN {number % 7}"),
}


@dataclass(frozen=True)
class Statement:
    shape: str
    # For each choice, which alternative: the keys' type, $b, the keys, and then the choices of the template.
    picks: tuple[int, ...]

    @property
    def is_change(self) -> bool:
        return not SHAPES[self.shape].startswith(("SELECT", "WITH"))

    def template(self) -> str:
        """The statement, but for what grows with the tables."""
        picks = iter(self.picks)
        kind = list(TYPES)[next(picks)]
        names = {"b": "bi"[next(picks)]} | {name: f"{spreads[next(picks)]}_{kind}" for name, spreads in KEYS.items()}
        text = CHOICE.sub(lambda choice: choice[1].split(" | ")[next(picks)], SHAPES[self.shape])
        text = " ".join(NAME.sub(lambda name: names.get(name[1], name[0]), text).split())
        return text if self.is_change else f"SELECT count(*), count(x), sum(x) FROM ({text}) AS q (x)"

    def text(self, rows: int) -> str:
        def grown(name: re.Match[str]) -> str:
            if name[1] == "n":
                return str(rows)
            step, separator, item = LISTS[name[1]]
            return separator.join(map(item, range(1, rows + 1, step)))

        return NAME.sub(grown, self.template())

    def simplified(self, choice: int) -> "Statement":
        return replace(self, picks=(*self.picks[:choice], 0, *self.picks[choice + 1 :]))


def draw(shape: str, tables: Tables) -> Statement:
    """It depends on no other shape, so that one shape can be run again alone."""
    dice = random.Random(f"{tables.seed} {shape}")
    counts = [2, *map(len, KEYS.values()), *(len(choice.split(" | ")) for choice in CHOICE.findall(SHAPES[shape]))]
    return Statement(shape, (list(TYPES).index(dice.choice(tables.types)), *map(dice.randrange, counts)))
