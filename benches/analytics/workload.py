"""Tables and queries that are made when they are first needed, and then kept in the user's cache."""

import hashlib
import pathlib
import subprocess
import sys
import tempfile
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass
from typing import Literal

import harness

CACHE = harness.CACHE / "bench-data"
# A public workload that is new to Quire shall gain about as much on DuckDB as those that it was tuned for.
OVERALL_RATIO_MAX = 0.45


@dataclass(frozen=True)
class Goal:
    """A bound for Quire's time over DuckDB's. The report shows it, and the exit status ignores it: a busy machine is no defect."""

    what: str
    queries: Collection[int]
    figure: Literal["sum", "geomean"]
    bound: float


@dataclass(frozen=True)
class Workload:
    # with its size, as the report is called
    name: str
    # has schema.sql, and a Parquet file for each table
    folder: pathlib.Path
    queries: dict[int, str]
    # whether an empty answer is a defect of the data
    always_finds_rows: bool = False
    goals: Sequence[Goal] = ()


def overall_goals(queries: Collection[int]) -> list[Goal]:
    return [Goal("sum", queries, "sum", OVERALL_RATIO_MAX), Goal("geometric mean", queries, "geomean", OVERALL_RATIO_MAX)]


def tables(folder: pathlib.Path) -> list[str]:
    return sorted(file.stem for file in folder.glob("*.parquet"))


def cached(name: str, recipe: str, fill: Callable[[pathlib.Path], object]) -> pathlib.Path:
    """A folder that is filled once for each recipe. It gets its name only when it is whole."""
    folder = CACHE / f"{name}-{hashlib.sha256(recipe.encode()).hexdigest()[:8]}"
    if not folder.exists():
        print(f"making {folder}", file=sys.stderr, flush=True)
        CACHE.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=CACHE) as scratch:
            partial = pathlib.Path(scratch, name)
            partial.mkdir()
            fill(partial)
            partial.rename(folder)
    return folder


def installed(*packages: str) -> pathlib.Path:
    """A folder with these packages alone, apart from the versions that are measured."""
    pip = [sys.executable, "-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--no-deps", "--no-compile", *packages]
    return cached("packages", f"{packages} {sys.implementation.cache_tag}", lambda to: subprocess.run([*pip, "--target", to], check=True))
