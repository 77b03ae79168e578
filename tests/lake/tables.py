"""Published tables have the rows that Quire gives at their LSN."""

import argparse
import pathlib
import time

import harness
import pyarrow
from harness import Connection, require, row, wait_until
from psycopg import sql

from .readers import Readers, difference
from .server import Lake, serving

HERE = pathlib.Path(__file__).parent
AGE_SECONDS_MAX = 15
# The first publication of a large table writes more than later ones.
PATIENCE_SECONDS = 300
PUBLISHED = "SELECT schemaname, tablename, metadata_location, lsn FROM quire_iceberg WHERE state <> 'left out'"


def wait_published(quire: Connection) -> None:
    """Until every table is published with all commits so far."""
    (last,) = row(quire, "SELECT coalesce(max(lsn), 0) FROM quire_history")
    behind = f"{PUBLISHED} AND (state <> 'published' OR lsn < {last})"
    wait_until(f"LSN {last} is published", lambda: not list(quire.execute(behind)), PATIENCE_SECONDS, 0.5, details=lambda: list(quire.execute(behind)))


def selected(field: pyarrow.Field) -> sql.Composed:
    """A column as Quire prints it, if the reader gets a string."""
    is_list = field.type.num_fields > 0
    is_text = "string" in str(field.type.value_type if is_list else field.type)
    return sql.Identifier(field.name) + sql.SQL(("::text[]" if is_list else "::text") if is_text else "")


def rows_of(quire: Connection, table: sql.Identifier, schema: pyarrow.Schema) -> pyarrow.Table:
    cursor = quire.execute(sql.SQL("SELECT {} FROM {}").format(sql.SQL(", ").join(map(selected, schema)), table))
    batches = []
    while rows := cursor.fetchmany(50_000):
        batches.append(pyarrow.record_batch(list(map(list, zip(*rows, strict=True))), schema))
    return pyarrow.Table.from_batches(batches, schema)


def compare(lake: Lake) -> str:
    readers, rows = Readers(lake), 0
    with lake.connect() as quire:
        wait_published(quire)
        published = quire.execute(PUBLISHED).fetchall()
        require(len({lsn for *_, lsn in published}) == 1, f"the tables are not at one commit: {published}")
        for schema, name, location, lsn in published:
            quire.execute(f"SET quire.as_of = 'lsn {lsn}'")
            expected = rows_of(quire, sql.Identifier(schema, name), readers.at(location).schema().as_arrow())
            rows += expected.num_rows
            for reader, found in readers.all_ways(schema, name, location):
                wrong = difference(expected, found)
                require(not wrong, f"{reader}, {schema}.{name}: {wrong}")
    return f"{len(published)} tables with {rows} rows are equal for three engines, over S3 and by the catalog"


def compare_counts(lake: Lake, table: str, *conditions: str) -> None:
    readers = Readers(lake)
    with lake.connect() as quire:
        for condition in conditions:
            (expected,) = row(quire, f"SELECT count(*) FROM {table} WHERE {condition}")
            found = readers.counts(table, condition)
            require(set(found) == {expected}, f"{found} rows, not {expected}, where {condition}")


def types(args: argparse.Namespace) -> str:
    changes = [
        "INSERT INTO all_types SELECT * FROM made WHERE id > 40000; DELETE FROM all_types WHERE id % 100 = 0",
        """UPDATE all_types SET c_text = 'new' WHERE id % 99 = 0; ALTER TABLE all_types RENAME c_int4 TO renamed;
           ALTER TABLE all_types DROP c_int2, ADD c_int2 text, ADD added numeric(6, 1) NOT NULL DEFAULT 1.5;
           CREATE TABLE empty (a int); CREATE TABLE plain AS SELECT id, c_text, a_int, c_jsonb FROM made""",
        "CREATE TABLE cloned CLONE plain",
        "ALTER TABLE cloned ADD added text DEFAULT 'x'; DELETE FROM plain WHERE id % 2 = 0",
    ]
    with serving(args) as lake, lake.connect() as quire:
        quire.execute((HERE / "all_types.sql").read_text())
        for change in changes:
            quire.execute(change)
            said = compare(lake)
        ours = [column.name for column in quire.execute("TABLE all_types LIMIT 0").description or []]
        theirs = Readers(lake).catalog.load_table("public.all_types").schema().as_arrow().names
        require(theirs == [name for name in ours if not name.startswith("x_")], f"published are {theirs}")
        (named,) = row(quire, "SELECT left_out FROM quire_iceberg WHERE tablename = 'all_types'")
        require(all(name in named for name in ours if name not in theirs), f"quire_iceberg names only {named}")
        conditions = ["id > 39990", "renamed < -40000", "c_small < -32.50", "c_date < '1960-02-01'", "c_text = 'new'"]
        compare_counts(lake, "all_types", *conditions, "c_int2 IS NULL", "c_varchar >= 'v9999'", "added = 1.5")
        return said


def tpch(args: argparse.Namespace) -> str:
    with serving(args) as lake:
        harness.tool(args.quire, "tpch", "load", "--url", lake.url, "--scale", args.scale)
        harness.tool(args.quire, "tpch", "refresh", "--url", lake.url, "--sets", "1-3")
        said = compare(lake)
        compare_counts(lake, "lineitem", "l_orderkey < 1000", "l_shipdate >= '1998-11-01'", "l_discount = 0.10")
        with lake.connect() as quire:
            (copied,) = row(quire, "SELECT sum(copied_bytes) FROM quire_iceberg")
        require(copied == 0, f"{copied} bytes of segments were copied")
        return said


def released(args: argparse.Namespace) -> str:
    with serving(args, released=HERE.parent / "golden/released/3242435/data.tar.gz") as lake:
        return compare(lake)


def freshness(args: argparse.Namespace) -> str:
    """Transactions write their time into two tables."""
    with serving(args) as lake, lake.connect() as quire:
        readers, oldest = Readers(lake), 0.0
        quire.execute(f"CREATE TABLE a AS SELECT {time.time()}::float8 AS at; CREATE TABLE b AS TABLE a")
        wait_published(quire)
        end = time.monotonic() + 3 * AGE_SECONDS_MAX
        while time.monotonic() < end:
            now = time.time()
            quire.execute(f"UPDATE a SET at = {now}; UPDATE b SET at = {now}")
            a, b = (readers.at(table[2]).scan().to_arrow()["at"].to_pylist() for table in quire.execute(PUBLISHED))
            require(a == b and len(a) == 1, f"one table has {a}, and the other {b}")
            oldest = max(oldest, now - a[0])
        require(oldest <= AGE_SECONDS_MAX, f"the tables were {oldest:.1f} s old")
        return f"two tables were always at one commit, and at most {oldest:.1f} s old"
