"""ClickBench's queries, from the package benchbox, and a table for them, which hits.sql generates."""

import pathlib
import re

import duckdb

from . import benchbox
from .generator import script
from .workload import Workload, cached

GENERATOR = script("hits")
# From this size on, rows are left behind each HAVING and OFFSET. For a smaller table their constants shrink with it.
FULL_ROWS = 10_000_000
THRESHOLD = re.compile(r"(HAVING COUNT\(\*\) >|OFFSET) (\d+)")


def queries(rows: int) -> dict[int, str]:
    module = benchbox.module("clickbench/queries.py")
    texts = {int(name[1:]): sql.rstrip(";") for name, sql in module["ClickBenchQueryManager"]().get_all_queries().items()}
    # Where the package differs from ClickBench.
    texts[29] = texts[29].replace(r"\\1", r"\1")
    texts[43] += " LIMIT 10 OFFSET 1000"

    def scaled(found: re.Match[str]) -> str:
        return f"{found[1]} {int(found[2]) * min(rows, FULL_ROWS) // FULL_ROWS}"

    return {number: THRESHOLD.sub(scaled, sql) for number, sql in texts.items()}


def write(rows: int, seed: int, folder: pathlib.Path) -> None:
    with duckdb.connect(config={"temp_directory": str(folder / "spilled")}) as db:
        db.execute(f"SET VARIABLE rows = {rows}; SET VARIABLE seed = {seed}; {GENERATOR}")
        db.execute(f"COPY hits TO '{folder}/hits.parquet'").fetchall()
        columns = [f"{name} {kind.replace('VARCHAR', 'TEXT')} NOT NULL" for name, kind, *_ in db.execute("DESCRIBE hits").fetchall()]
    (folder / "schema.sql").write_text(f"CREATE TABLE hits ({', '.join(columns)});\n")


def workload(rows: int, seed: int) -> Workload:
    name = f"clicks-{rows}-seed{seed}"
    folder = cached(name, GENERATOR + duckdb.__version__, lambda folder: write(rows, seed, folder))
    return Workload(name, folder, queries(rows), always_finds_rows=True)
