"""A table of mixed columns as a frame of Polars and of pandas: by COPY in Arrow's format and in Parquet's, and from DuckDB in the process."""

import argparse
import io
from collections.abc import Callable
from functools import partial
from typing import Any

import duckdb
import harness
import pandas
import polars
import pyarrow
from pairs import in_turn

from .stage import Stage, Table, report, seconds_of, staged

BAR = 2.0
QUERY = "SELECT * FROM events"
# Each column's type, and its value in DuckDB.
COLUMNS = {
    "id": ("bigint", "i"),
    "quantity": ("int", "CASE WHEN i % 10 > 0 THEN hash(i * 7) % 1000 END"),
    "score": ("float8", "hash(i * 7 + 1) % 1000000007 / 1000"),
    "price": ("numeric(12, 2)", "hash(i * 7 + 2) % 1000000 / 100"),
    "country": ("text", "'country ' || hash(i * 7 + 3) % 200"),
    "page": ("text", "'/products/' || hash(i * 7 + 4) % 100000000 || '/reviews'"),
    "happened": ("timestamptz", "TIMESTAMPTZ '2024-01-01 00:00:00+00' + to_microseconds(i * 1234567)"),
    "is_paid": ("boolean", "hash(i * 7 + 5) % 3 = 0"),
}


def read_arrow(quire: harness.Connection) -> pyarrow.Table:
    """As in docs/guide/data-frames.md: each message of the COPY is one of Arrow's, so no bytes are put together."""
    with quire.cursor().copy(f"COPY ({QUERY}) TO STDOUT (FORMAT arrow)") as copy:
        first, *batches, _end = map(pyarrow.py_buffer, copy)
    schema = pyarrow.ipc.read_schema(first)
    return pyarrow.Table.from_batches([pyarrow.ipc.read_record_batch(batch, schema) for batch in batches], schema)


def parquet_file(quire: harness.Connection) -> io.BytesIO:
    with quire.cursor().copy(f"COPY ({QUERY}) TO STDOUT (FORMAT parquet)") as copy:
        return io.BytesIO(b"".join(copy))


READERS: dict[tuple[str, str], Callable[[harness.Connection], Any]] = {
    ("Polars", "arrow"): lambda quire: polars.from_arrow(read_arrow(quire), rechunk=False),
    ("Polars", "parquet"): lambda quire: polars.read_parquet(parquet_file(quire)),
    ("pandas", "arrow"): lambda quire: read_arrow(quire).to_pandas(types_mapper=pandas.ArrowDtype),
    ("pandas", "parquet"): lambda quire: pandas.read_parquet(parquet_file(quire), dtype_backend="pyarrow"),
}


def from_duckdb(peer: duckdb.DuckDBPyConnection, library: str) -> Any:
    return peer.sql(QUERY).pl() if library == "Polars" else peer.sql(QUERY).df()


def require_same(what: str, ours: Any, theirs: Any) -> None:
    """Frames of Polars must also have the same types. DuckDB gives pandas other types than Arrow does, such as floats for numerics."""
    if isinstance(ours, polars.DataFrame):
        harness.expect(f"the types of {what}", ours.schema, theirs.schema)
    else:
        theirs = polars.from_pandas(theirs)
        ours = polars.from_pandas(ours).cast(theirs.schema)
    harness.require(ours.sort("id").equals(theirs.sort("id")), f"{what}: the frame is not DuckDB's")


def compared(args: argparse.Namespace, stage: Stage, library: str, form: str) -> dict[str, Any]:
    what = f"{library} by FORMAT {form}"
    with stage.connect() as quire:
        ours, theirs = partial(READERS[library, form], quire), partial(from_duckdb, stage.peer, library)
        require_same(what, ours(), theirs())
        return in_turn(what, "DuckDB", args.repeats, seconds_of(ours), seconds_of(theirs))


def frames(args: argparse.Namespace) -> str:
    columns = ", ".join(f"{name} {kind}" for name, (kind, _) in COLUMNS.items())
    with staged(args, {"events": Table(columns, ", ".join(value for _, value in COLUMNS.values()), args.rows // 5)}) as stage:
        cases = {way: compared(args, stage, *way) for way in READERS}
    return "Polars by FORMAT arrow takes " + report(args, "frames", list(cases.values()), cases["Polars", "arrow"]["ratio"], BAR)
