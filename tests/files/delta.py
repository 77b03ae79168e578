"""Delta Lake tables as delta-rs writes them, compared with what it reads."""

import argparse
import datetime

import deltalake
import pandas
import pyarrow

from .loader import Loader, orders, run_cases


def loads_as_read(loader: Loader) -> None:
    loader.loads(deltalake.DeltaTable(loader.folder / "t").to_pandas(), "t", note="Delta Lake")


def updated_and_deleted(loader: Loader) -> None:
    deltalake.write_deltalake(loader.folder / "t", orders())
    table = deltalake.DeltaTable(loader.folder / "t")
    table.update({"price": "2.5"}, predicate="id = 1")
    table.delete("id = 2")
    loads_as_read(loader)
    loader.refuses(["no current file", "--ignore-log"], "t/*.parquet", "--table", "t")


def partitioned(loader: Loader) -> None:
    columns = {"code": ["1", "a b/c%", None], "day": [datetime.date(2024, 1, 31), None, None], "id": [1, 2, 3]}
    deltalake.write_deltalake(loader.folder / "t", pyarrow.table(columns), partition_by=["code", "day"])
    loads_as_read(loader)


def checkpoint_without_its_commits(loader: Loader) -> None:
    path = loader.folder / "t"
    deltalake.write_deltalake(path, orders(), partition_by=["paid"])
    table = deltalake.DeltaTable(path)
    table.delete("id = 2")
    table.create_checkpoint()
    later = pandas.DataFrame({"id": [5], "paid": [True], "added": ["x"]})
    deltalake.write_deltalake(path, later, mode="append", schema_mode="merge")
    (path / "_delta_log" / f"{0:020}.json").unlink()
    loads_as_read(loader)


def delta(args: argparse.Namespace) -> str:
    return run_cases(args, updated_and_deleted, partitioned, checkpoint_without_its_commits)
