"""A plain numeric is a decimal while its values fit one, and every snapshot keeps its exact values when the type changes."""

import argparse

import pyarrow
from harness import require, row
from psycopg import sql

from .readers import Readers, difference
from .server import serving
from .tables import compare, compare_counts, rows_of

# The first statement makes a segment, and the later ones write to the delta.
TABLE = """CREATE TABLE t AS SELECT g AS id, CASE g WHEN 7 THEN 'NaN' ELSE (g - 50) * 1.5 END AS total,
           ARRAY[g / 8.0, NULL] AS list, (g / 4.0)::numeric(65, 30) AS wide FROM generate_series(1, 17000) g"""
CHANGES = [
    (TABLE, pyarrow.large_string()),
    ("DELETE FROM t WHERE id = 7", pyarrow.decimal128(38, 1)),
    ("INSERT INTO t VALUES (0, -0.125); ALTER TABLE t ALTER id SET NOT NULL", pyarrow.decimal128(38, 3)),
    (f"INSERT INTO t VALUES (-1, -{'9' * 35}.999)", pyarrow.decimal128(38, 3)),
    ("INSERT INTO t VALUES (-2, 0.0001)", pyarrow.large_string()),
    ("DELETE FROM t WHERE id = -1", pyarrow.decimal128(38, 4)),
]


def numerics(args: argparse.Namespace) -> str:
    snapshots: dict[int, pyarrow.Table] = {}
    with serving(args) as lake, lake.connect() as quire:
        readers = Readers(lake)
        for change, expected in CHANGES:
            quire.execute(change)
            compare(lake)
            (lsn,) = row(quire, "SELECT lsn FROM quire_iceberg")
            schema = readers.catalog.load_table("public.t").schema().as_arrow()
            require(schema.field("total").type == expected, f"{schema.field('total')} after {change}")
            require(schema.field("wide").type == pyarrow.decimal128(38, 18), f"{schema.field('wide')} after {change}")
            snapshots[lsn] = rows_of(quire, sql.Identifier("t"), schema)
            for earlier, rows in snapshots.items():
                for reader, found in readers.earlier("t", earlier):
                    wrong = difference(rows, found)
                    require(not wrong, f"{reader}, snapshot {earlier} after {change}: {wrong}")
        compare_counts(lake, "t", "total > 100.0000", "total = -0.1250")
    return f"{len(snapshots)} snapshots with decimals of three scales and with strings keep their values"
