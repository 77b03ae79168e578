"""The eight tables as Parquet files, as DuckDB and pyarrow write them by default."""

import argparse
import contextlib
import pathlib
import shutil

import harness
import pyarrow.parquet
from tpch import schema
from tpch.engines import Settings
from tpch.systems import Library

WRITERS = ("duckdb", "pyarrow")


def write_by_duckdb(args: argparse.Namespace, folder: pathlib.Path) -> None:
    settings = Settings("duckdb-file", args.threads, args.work / "csv", folder)
    harness.tool(args.quire, "tpch", "generate", "--scale", f"{args.scale:g}", "--out", settings.source)
    with contextlib.closing(Library(settings, args.timeout)) as duckdb:
        duckdb.load()
    shutil.rmtree(settings.source)
    settings.database.unlink()


def write_by_pyarrow(source: pathlib.Path, folder: pathlib.Path) -> None:
    for table in schema.TABLES:
        pyarrow.parquet.write_table(pyarrow.parquet.read_table(source / f"{table}.parquet"), folder / f"{table}.parquet")


def written(args: argparse.Namespace, writer: str) -> pathlib.Path:
    """The folder with a writer's files. They are written unless an earlier run has left all of them in --parquet-dir."""
    folder: pathlib.Path = (args.parquet_dir or args.work) / f"sf{args.scale:g}-{writer}"
    if not folder.exists():
        unfinished = folder.with_name(f"{folder.name}-unfinished")
        shutil.rmtree(unfinished, ignore_errors=True)
        unfinished.mkdir(parents=True)
        if writer == "duckdb":
            write_by_duckdb(args, unfinished)
        else:
            write_by_pyarrow(written(args, "duckdb"), unfinished)
        unfinished.rename(folder)
    return folder
