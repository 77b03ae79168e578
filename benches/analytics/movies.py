"""The Join Order Benchmark's queries and schema, from the package benchbox, and rows for them, which movies.sql generates."""

import collections
import pathlib
import re
from collections.abc import Iterable

import duckdb

from . import benchbox
from .generator import database, script
from .workload import Workload, cached, overall_goals

GENERATOR = script("movies")
TABLE = re.compile(r"^  (\w+):\n    columns:\n((?:    - .*\n)+)", re.MULTILINE)
ALIAS = re.compile(r"(\w+) AS (\w+)")
COMPARISON = re.compile(r"(\w+)\.(\w+) *(?:=|LIKE|IN) *('[^']*'|\((?:'[^']*'|[,\s])+\))")
JOIN = re.compile(r"(\w+)\.(\w+) *= *(\w+)\.(\w+)")


def queries() -> dict[int, str]:
    texts = benchbox.module("joinorder/queries.py")["JoinOrderQueryManager"]().get_all_queries()
    return {number: sql.rstrip("; \n") for number, sql in enumerate(texts.values(), start=1)}


def schema() -> dict[str, str]:
    found = TABLE.findall(benchbox.file("joinorder/schema_specs.yaml").read_text())
    return {table: ", ".join(re.findall(r"- (.*)", columns)) for table, columns in found}


def aliased_tables(sql: str) -> dict[str, str]:
    return {alias: table for table, alias in ALIAS.findall(sql)}


def constants(texts: Iterable[str]) -> dict[str, list[str]]:
    """For each `table.column`, the texts and patterns that the queries look for."""
    found = collections.defaultdict(set)
    for sql in texts:
        tables = aliased_tables(sql)
        for alias, column, values in COMPARISON.findall(sql):
            found[f"{tables[alias]}.{column}"].update(re.findall(r"'([^']*)'", values))
    return {column: sorted(values) for column, values in found.items()}


def plant_match(db: duckdb.DuckDBPyConnection, sql: str) -> None:
    """Gives the query a row. For each table it takes one that passes the filters; if that must refer to others, it adds a copy which does."""
    tables = aliased_tables(sql)
    filters: dict[str, list[str]] = {alias: ["true"] for alias in tables}
    references: dict[str, dict[str, str]] = collections.defaultdict(dict)
    # The package indents an AND within parentheses further.
    for condition in sql.partition("\nWHERE ")[2].split("\n  AND "):
        if not (join := JOIN.fullmatch(condition)):
            filters[condition.lstrip("(").partition(".")[0]].append(condition)
        elif join[2] == "id":
            references[join[3]][join[4]] = join[1]
        elif join[4] == "id":
            references[join[1]][join[2]] = join[3]

    originals = {}
    for alias, table in tables.items():
        (originals[alias],) = db.execute(f"SELECT min(id) FROM {table} AS {alias} WHERE {' AND '.join(filters[alias])}").fetchall()[0]
    if None in originals.values():
        # The tables are too small, which the run reports if the query is chosen.
        return
    ids = dict(originals)
    for place, alias in enumerate(references, start=1):
        (ids[alias],) = db.execute(f"SELECT max(id) + {place} FROM {tables[alias]}").fetchall()[0]
    for alias, columns in references.items():
        changes = ", ".join(f"{ids[target]} AS {column}" for column, target in ({"id": alias} | columns).items())
        db.execute(f"INSERT INTO {tables[alias]} SELECT * REPLACE ({changes}) FROM {tables[alias]} WHERE id = {originals[alias]}").fetchall()


def workload(scale: float, seed: int) -> Workload:
    def fill(folder: pathlib.Path) -> None:
        with database(folder, schema(), {"scale": scale, "seed": seed} | constants(texts.values())) as db:
            db.execute(GENERATOR).fetchall()
            for sql in texts.values():
                plant_match(db, sql)

    texts = queries()
    name = f"joins-sf{scale:g}-seed{seed}"
    # This file makes rows, too.
    recipe = f"{GENERATOR} {pathlib.Path(__file__).read_text()} {benchbox.PACKAGE} {duckdb.__version__}"
    return Workload(name, cached(name, recipe, fill), texts, always_finds_rows=True, goals=overall_goals(texts))
