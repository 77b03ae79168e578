"""Readers get dense vectors as lists of floats and sparse ones as text, and `quire load` fills vector columns from lists."""

import argparse
import json

import harness
import pyarrow
import pyarrow.parquet
from harness import require, row

from .readers import Readers, difference
from .server import Lake, serving
from .tables import wait_published

# The first INSERT makes a segment, and the second one writes to the delta.
IDS = (range(1, 17001), range(17001, 17011))
TABLE = "CREATE TABLE t (id int, single vector(2), half halfvec, sparse sparsevec(3), several vector(1)[])"
ROWS = """
    INSERT INTO t SELECT n, ARRAY[n, 0.5]::vector, ARRAY[n % 100]::halfvec, ('{2:' || n || '}/3')::sparsevec, ARRAY[ARRAY[n]::vector, NULL]
"""
FLOATS = pyarrow.list_(pyarrow.float32())
COLUMNS = {"id": pyarrow.int32(), "single": FLOATS, "half": FLOATS, "sparse": pyarrow.string(), "several": pyarrow.list_(FLOATS)}
CSV = """id,single,half,sparse
1,"[1.5, 0.0, -2.0]","{1.5,0,-2}","{1.5,0,-2}"
2,"[1.5,0,-2]",[1.5 0. -2.],"{1:1.5,3:-2}/3"
"""


def published(lake: Lake) -> None:
    with lake.connect() as quire:
        quire.execute(TABLE)
        for ids in IDS:
            quire.execute(f"{ROWS} FROM generate_series({ids[0]}, {ids[-1]}) n")
        quire.execute("INSERT INTO t (id) VALUES (0); DELETE FROM t WHERE id = 7")
        wait_published(quire)
        location, left_out = row(quire, "SELECT metadata_location, left_out FROM quire_iceberg")
    require(not left_out, f"left out are {left_out}")
    live = [n for ids in IDS for n in ids if n != 7]
    rows = [{"id": n, "single": [n, 0.5], "half": [n % 100], "sparse": f"{{2:{n}}}/3", "several": [[n], None]} for n in live]
    expected = pyarrow.Table.from_pylist([{"id": 0}, *rows], pyarrow.schema(COLUMNS))
    for reader, found in Readers(lake).all_ways("public", "t", location):
        wrong = difference(expected, found)
        require(not wrong, f"{reader}: {wrong}")


def loaded(args: argparse.Namespace, lake: Lake) -> None:
    names, values = ("single", "half", "sparse"), [1.5, 0.0, -2.0]
    lists = {"plain": FLOATS, "doubles": pyarrow.large_list(pyarrow.float64()), "fixed": pyarrow.list_(pyarrow.float32(), 3)}
    for name, kind in lists.items():
        table = pyarrow.table({"id": [1, 2]} | dict.fromkeys(names, pyarrow.array([values, values], kind)))
        pyarrow.parquet.write_table(table, args.work / f"{name}.parquet")
    (args.work / "lists.jsonl").write_text(2 * (json.dumps({"id": 1} | dict.fromkeys(names, values)) + "\n"))
    (args.work / "lists.csv").write_text(CSV)
    with lake.connect() as quire:
        quire.execute("CREATE TABLE loaded (id int, single vector(3), half halfvec(3), sparse sparsevec(3))")
        for file in [*(f"{name}.parquet" for name in lists), "lists.jsonl", "lists.csv"]:
            harness.tool(args.quire, "load", args.work / file, "--url", lake.url, "--table", "loaded")
            found = quire.execute("DELETE FROM loaded RETURNING single::text, half::text, sparse::text").fetchall()
            require(found == 2 * [("[1.5,0,-2]", "[1.5,0,-2]", "{1:1.5,3:-2}/3")], f"{file} gives {found}")


def vectors(args: argparse.Namespace) -> str:
    with serving(args) as lake:
        with lake.connect() as quire:
            quire.execute("CREATE EXTENSION vector")
        published(lake)
        loaded(args, lake)
    return "three engines read vectors, and lists in Parquet, JSON Lines and CSV become vectors"
