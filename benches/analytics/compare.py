"""Whether an answer is one of those that a query allows: each row must be one that can stand at its place, and none may come too often."""

from dataclasses import dataclass

from tpch.compare import Row, same_cell


@dataclass(frozen=True)
class Candidate:
    """A row of the answer without LIMIT and OFFSET, and the places that it shares with the rows that tie with it. Place 1 follows the OFFSET."""

    row: Row
    first: int
    last: int


def same_row(ours: Row, theirs: Row, approximate: set[int]) -> bool:
    return len(ours) == len(theirs) and all(same_cell(cell, theirs[column], column in approximate) for column, cell in enumerate(ours))


def same_rows(ours: list[Row], theirs: list[Row], approximate: set[int]) -> bool:
    """And in the same order."""
    return len(ours) == len(theirs) and all(same_row(a, b, approximate) for a, b in zip(ours, theirs, strict=True))


def difference(ours: list[Row], theirs: list[Row], candidates: list[Candidate], approximate: set[int]) -> str | None:
    """What is wrong with our rows, if theirs are one right answer."""
    if len(ours) != len(theirs):
        return f"{len(ours)} rows instead of {len(theirs)}"
    unused = list(candidates)
    for place, row in enumerate(ours, start=1):
        found = next((one for one in unused if one.first <= place <= one.last and same_row(row, one.row, approximate)), None)
        if found is None:
            return f"row {place} is {'|'.join(row)} instead of {'|'.join(theirs[place - 1])} or another that ties with it"
        unused.remove(found)
    return None
