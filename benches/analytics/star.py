"""The Star Schema Benchmark's queries and schema, from the package benchbox, and skewed rows for them, which star.sql generates."""

import pathlib
import re

import duckdb

from . import benchbox
from .generator import database, script
from .workload import Workload, cached, overall_goals

GENERATOR = script("star")
KEYS = {
    "date": "d_datekey",
    "customer": "c_custkey",
    "supplier": "s_suppkey",
    "part": "p_partkey",
    "lineorder": "lo_orderkey, lo_linenumber",
}


def queries() -> dict[int, str]:
    manager = benchbox.module("ssb/queries.py")["SSBQueryManager"]()
    texts = [sql.format(**manager._generate_default_params(name)) for name, sql in manager._queries.items()]
    return {number: sql.strip("; \n") for number, sql in enumerate(texts, start=1)}


def schema() -> dict[str, str]:
    made = {}
    for section in benchbox.file("ssb/schema_specs.yaml").read_text().split("\n  key: ")[1:]:
        table = section.split()[0]
        columns = [f"{name} {kind} NOT NULL" for name, kind in re.findall(r"- name: (\w+)\s+type: (\S+)", section)]
        made[table] = f"{', '.join(columns)}, PRIMARY KEY ({KEYS[table]})"
    return made


def workload(scale: float, seed: int) -> Workload:
    def fill(folder: pathlib.Path) -> None:
        with database(folder, tables, {"scale": scale, "seed": seed}) as db:
            db.execute(GENERATOR).fetchall()

    tables = schema()
    texts = queries()
    name = f"ssb-sf{scale:g}-seed{seed}"
    folder = cached(name, f"{GENERATOR} {tables} {duckdb.__version__}", fill)
    return Workload(name, folder, texts, always_finds_rows=True, goals=overall_goals(texts))
