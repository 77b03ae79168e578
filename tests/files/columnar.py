"""Parquet files of unusual writers, and Arrow IPC."""

import argparse
import datetime
import decimal
from collections.abc import Callable

import duckdb
import fastparquet
import pandas
import pyarrow
import pyarrow.ipc
from harness import require

from .loader import Loader, orders, run_cases


def with_footer(data: bytes, footer: bytes) -> bytes:
    start = len(data) - 8 - int.from_bytes(data[-8:-4], "little")
    return data[:start] + footer + len(footer).to_bytes(4, "little") + b"PAR1"


def dictionary_page_at_zero(loader: Loader) -> None:
    """Dremio gives 0 as the offset of a dictionary page that does not exist, and has a list in a field that is now a number."""
    path = loader.folder / "t.parquet"
    pandas.DataFrame({"n": range(39)}).to_parquet(path, engine="fastparquet", index=False)
    metadata = fastparquet.ParquetFile(str(path)).fmd
    column = metadata.row_groups[0].columns[0].meta_data
    column.dictionary_page_offset = 0
    footer, fields = bytes(metadata.to_bytes()), bytes(column.to_bytes())
    require(fields in footer, "the footer lacks the column's fields")
    # In Thrift, these bytes are field 15 with a list of one number, and the end of the fields.
    for changed in (footer, footer.replace(fields, fields[:-1] + bytes([0x09, 30, 0x15, 2, 0]))):
        path.write_bytes(with_footer(path.read_bytes(), changed))
        loader.loads(duckdb.connect().execute("FROM read_parquet(?)", [str(path)]).df(), path)


def durations_of_fastparquet(loader: Loader) -> None:
    """The file calls them times, and so does the table while all of them fit into a day."""
    path = loader.folder / "t.parquet"
    frame = pandas.DataFrame({"id": [1, 2, 3], "took": pandas.to_timedelta(["28h", "90s", None]).as_unit("ns")})
    frame.to_parquet(path, engine="fastparquet", index=False)
    loader.loads(pandas.read_parquet(path, engine="fastparquet"), path)
    short = loader.folder / "short.parquet"
    frame[1:].to_parquet(short, engine="fastparquet", index=False)
    loader.loads(frame[1:].assign(took=[datetime.time(0, 1, 30), None]), short, "--table", "t")
    loader.loads(frame[1:], short, "--table", "t", "--type", "took=interval")
    loader.loads(pandas.concat([frame[1:], frame]), short, path, "--table", "t")


def typed_orders() -> pandas.DataFrame:
    return orders().assign(
        kind=pandas.Categorical(["a", "b", None, "a"]),
        at=pandas.to_datetime(["2024-01-31 10:30:15.5", None, "1969-12-31 23:59:59.0", "2024-07-01 00:00:00.0"], utc=True),
        exact=[decimal.Decimal("1.10"), None, decimal.Decimal("-99999999999999999999.99"), decimal.Decimal("0.00")],
        sizes=[[1, 2], [], None, [3]],
        place=[{"city": "Bonn"}, {"city": "Rome"}, None, {"city": "Oslo"}],
    )


def written_by_pyarrow(loader: Loader) -> None:
    path = loader.folder / "t.parquet"
    typed_orders().to_parquet(path, engine="pyarrow")
    loader.loads(pandas.read_parquet(path, engine="pyarrow"), path)


def parts_with_a_null(loader: Loader) -> None:
    """One NULL makes pandas write a part's integers as floats. The other part has an id that no float holds."""
    (loader.folder / "t").mkdir()
    for engine in ("pyarrow", "fastparquet"):
        for number, ids in enumerate(([1, 2**53 + 1], [3, None])):
            pandas.DataFrame({"id": ids}).to_parquet(loader.folder / "t" / f"{number}.parquet", engine=engine, index=False)
        loader.loads(pandas.DataFrame({"id": [1, 2**53 + 1, 3, None]}, dtype=object), "t", note="bigint")


def parquet(args: argparse.Namespace) -> str:
    return run_cases(args, written_by_pyarrow, dictionary_page_at_zero, durations_of_fastparquet, parts_with_a_null)


def feather(compression: str) -> Callable[[Loader], None]:
    def case(loader: Loader) -> None:
        path = loader.folder / "t.feather"
        typed_orders().to_feather(path, compression=compression, chunksize=3)
        loader.loads(pandas.read_feather(path), path)

    case.__name__ = f"feather_{compression}"
    return case


def stream(loader: Loader) -> None:
    path, table = loader.folder / "t", pyarrow.Table.from_pandas(typed_orders())
    with pyarrow.ipc.new_stream(str(path), table.schema) as writer:
        writer.write_table(table, max_chunksize=3)
    loader.loads(pyarrow.ipc.open_stream(path.read_bytes()).read_pandas(), path)


def file_cut_short(loader: Loader) -> None:
    path = loader.folder / "t.feather"
    orders().to_feather(path)
    loader.refuses(["t.feather", "Arrow"], loader.write(path.name, path.read_bytes()[:700]))


def arrow(args: argparse.Namespace) -> str:
    return run_cases(args, *map(feather, ("uncompressed", "lz4", "zstd")), stream, file_cut_short)
