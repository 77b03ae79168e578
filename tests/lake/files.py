"""COPY writes files that other engines read, and reads what those engines write of them."""

import argparse
import pathlib
from collections.abc import Callable

import duckdb
import polars
import pyarrow.parquet
from harness import Connection, require

from .server import serving
from .tables import HERE

Rewrite = Callable[[pathlib.Path, pathlib.Path], object]


def by_pyarrow(**options: object) -> Rewrite:
    return lambda old, new: pyarrow.parquet.write_table(pyarrow.parquet.read_table(old), new, **options)


PARQUET_WRITERS: dict[str, Rewrite] = {
    "Quire": lambda old, new: new.write_bytes(old.read_bytes()),
    "DuckDB": lambda old, new: duckdb.execute(f"COPY (FROM '{old}') TO '{new}'"),
    "Polars": lambda old, new: polars.read_parquet(old).write_parquet(new),
    "PyArrow with gzip": by_pyarrow(compression="gzip", data_page_version="2.0", row_group_size=999),
    "PyArrow as Spark": by_pyarrow(compression="brotli", flavor="spark", store_schema=False),
}


def copied_out(quire: Connection, table: str, options: str) -> bytes:
    with quire.cursor().copy(f"COPY (TABLE {table} ORDER BY id) TO STDOUT ({options})") as copy:
        return b"".join(copy)


def check_loaded(quire: Connection, writer: str, data: bytes, options: str) -> None:
    quire.execute("TRUNCATE loaded")
    with quire.cursor().copy(f"COPY loaded FROM STDIN ({options})") as copy:
        copy.write(data)
    expected, found = (copied_out(quire, table, "FORMAT text").split(b"\t") for table in ("all_types", "loaded"))
    wrong = [pair for pair in zip(expected, found, strict=False) if pair[0] != pair[1]]
    require(expected == found, f"{options} by {writer}: {wrong[:5]}")


def files(args: argparse.Namespace) -> str:
    ours, theirs = args.work / "ours.parquet", args.work / "theirs.parquet"
    with serving(args) as lake, lake.connect() as quire:
        quire.execute((HERE / "all_types.sql").read_text())
        quire.execute("DELETE FROM all_types WHERE id > 3000; CREATE TABLE loaded (LIKE all_types)")
        lines = copied_out(quire, "all_types", "FORMAT json")
        check_loaded(quire, "Quire", lines, "FORMAT json")
        # Parquet has no type for these values.
        quire.execute("UPDATE all_types SET x_matrix = NULL, x_endless = NULL")
        ours.write_bytes(copied_out(quire, "all_types", "FORMAT parquet"))
        for writer, rewrite in PARQUET_WRITERS.items():
            rewrite(ours, theirs)
            check_loaded(quire, writer, theirs.read_bytes(), "FORMAT parquet")
    return f"all types come back from JSON Lines, and from Parquet by {', '.join(PARQUET_WRITERS)}"
