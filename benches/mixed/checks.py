"""Whether Quire's answers are right although no reference answer holds for the changed rows."""

import argparse
import contextlib

from harness import Failed
from tpch import schema
from tpch.compare import difference
from tpch.engines import Settings
from tpch.systems import Library, Quire

from .writers import PRICE

# Counts the orders whose price is not that of their lines, the orders without lines, and the lines without an order.
BROKEN_ORDERS = f"""
    SELECT count(*) FROM orders FULL JOIN (SELECT l_orderkey, {PRICE} AS price FROM lineitem GROUP BY l_orderkey) AS lines ON l_orderkey = o_orderkey
    WHERE o_totalprice IS DISTINCT FROM price"""


def whole_orders(quire: Quire, when: str) -> None:
    """A snapshot that shows part of a transaction, loses a row or shows two versions of one fails this check."""
    if broken := int(quire.one(BROKEN_ORDERS)):
        raise Failed(f"{when}, {broken} orders do not agree with their lines")


def export(quire: Quire, settings: Settings) -> None:
    """Writes the tables as CSV files, without the padding of `char`, which DuckDB would take for part of the value."""
    for table in schema.TABLES:
        columns = (column.split()[:2] for column in schema.columns(table))
        values = ", ".join(f"{name}::text" if kind.startswith("char") else name for name, kind in columns)
        statement = f"COPY (SELECT {values} FROM {table}) TO STDOUT (FORMAT csv, HEADER)"
        path = settings.source / f"{table}.csv"
        with quire.unlimited(), quire.connection.cursor() as cursor, cursor.copy(statement) as copy, path.open("wb") as file:
            file.writelines(copy)


def beside_duckdb(args: argparse.Namespace, quire: Quire, queries: dict[int, str]) -> list[str]:
    """Lists Quire's answers that differ from DuckDB's over the same rows. The queries run before the export, while the last writes are still unsealed."""
    ours = {number: quire.run(sql)[1] for number, sql in queries.items()}
    settings = Settings("duckdb", args.threads, args.work, args.work)
    export(quire, settings)
    with contextlib.closing(Library(settings, args.timeout)) as duckdb:
        duckdb.load()
        found = {number: difference(number, rows, duckdb.run(queries[number])[1]) for number, rows in ours.items()}
    return [f"Q{number}, after the writes: not as DuckDB: {problem}" for number, problem in found.items() if problem]
