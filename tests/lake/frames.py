"""The Python of the guide's page on data frames brings Quire's values into Polars and pandas."""

import argparse
import io
import math
import re
from typing import Any

import pandas
import polars
from harness import Connection, expect

from .server import serving
from .tables import HERE

PAGE = HERE.parents[1] / "docs" / "guide" / "data-frames.md"
PAGE_URL = "postgresql://quire@127.0.0.1:5433/quire"
TRIPS = "CREATE TABLE trips AS SELECT id, (id / 4.0)::numeric(8, 2) AS fare FROM generate_series(1, 100000) id"
# Arrow has no form for months, matrices and infinity.
FITTING = "UPDATE all_types SET x_interval = id * interval '1 day 1.000001 s', x_matrix = NULL, x_endless = NULL"


def comparable(value: object) -> object:
    """Makes NaN equal to itself."""
    return "NaN" if isinstance(value, float) and math.isnan(value) else value


def from_psycopg(quire: Connection, name: str, dtype: polars.DataType) -> list[object]:
    """A column as psycopg reads it. Of a column that is text in the frame, that is the text of the protocol."""
    cursor = quire.execute(f"SELECT {name}{'::text[]' if dtype == polars.List(polars.String) else ''} FROM all_types ORDER BY id")
    if dtype != polars.String:
        return [value for (value,) in cursor]
    result = cursor.pgresult
    assert result is not None
    texts = (result.get_value(row, 0) for row in range(result.ntuples))
    return [None if text is None else bytes(text).decode() for text in texts]


def first_difference(expected: list[object], found: list[object]) -> object:
    return next((pair for pair in zip(expected, found, strict=True) if comparable(pair[0]) != comparable(pair[1])), None)


def frames(args: argparse.Namespace) -> str:
    with serving(args) as lake, lake.connect() as quire:
        quire.execute(TRIPS)
        page: dict[str, Any] = {}
        for block in re.findall(r"^```python\n(.*?)^```$", PAGE.read_text(), re.DOTALL | re.MULTILINE):
            exec(block.replace(PAGE_URL, lake.url), page)  # noqa: S102
        expected = quire.execute("SELECT count(*), sum(fare) FROM trips WHERE fare >= 10").fetchone()
        for name in ("in_polars", "in_pandas"):
            expect(name, (len(page[name]), page[name]["fare"].sum()), expected)

        quire.execute((HERE / "all_types.sql").read_text())
        quire.execute(FITTING)
        table = page["read_arrow"](quire, "TABLE all_types ORDER BY id")
        table.validate(full=True)
        frame = polars.from_arrow(table, rechunk=False)
        for name, dtype in frame.schema.items():
            expect(f"difference in {name}", first_difference(from_psycopg(quire, name, dtype), frame[name].to_list()), None)
        for mapper in (None, pandas.ArrowDtype):
            expect("shape in pandas", table.to_pandas(types_mapper=mapper).shape, frame.shape)
        expect("schema of no rows", page["read_arrow"](quire, "TABLE all_types LIMIT 0").schema, table.schema)
        with quire.cursor().copy("COPY (TABLE all_types ORDER BY id) TO STDOUT (FORMAT arrow)") as copy:
            expect("Polars reads the stream alike", polars.read_ipc_stream(io.BytesIO(b"".join(copy))).equals(frame), True)
    return "the guide's Python runs, and Polars gets all types as psycopg does"
