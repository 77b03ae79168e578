"""Foreign tables have the values that are in the files, whichever program has written them."""

import datetime
import decimal
import json
import math
import pathlib
import uuid
from collections.abc import Callable, Iterable, Sequence
from typing import Any

import duckdb
import polars
import pyarrow
import pyarrow.parquet
from harness import expect, require

from .places import Visit, expect_rows, parquet

ROWS = 2500
LARGE_GROUP_ROWS = 1_000_000
# DuckDB's expressions over `n`, which is NULL in every seventh row. The floats are exact in binary and in decimal.
COLUMNS = {
    "c_bool": "n % 2 = 0",
    "c_int8": "(n % 256 - 128)::tinyint",
    "c_int16": "(n * 26 - 32768)::smallint",
    "c_int32": "(n * -800000)::int",
    "c_int64": "n * 3000000000000000",
    "c_uint8": "(n % 256)::utinyint",
    "c_uint16": "(n * 26)::usmallint",
    "c_uint32": "(n * 1700000)::uinteger",
    "c_uint64": "n::ubigint * 7000000000000000::ubigint",
    "c_float": "(n / 4)::float",
    "c_double": "CASE n % 5 WHEN 1 THEN 'NaN'::double WHEN 2 THEN '-inf'::double ELSE n / 3 END",
    "c_decimal4": "(n % 100 / -3)::decimal(4, 2)",
    "c_decimal15": "(n / 7)::decimal(15, 2)",
    "c_decimal38": "('-' || n || '12345678901234567890.125')::decimal(38, 10)",
    "c_text": "repeat('é\"\\ ', n % 20)",
    "c_enum": "(['low', 'high'])[n % 2 + 1]::enum('low', 'high')",
    "c_blob": "unhex('00' || md5(n::text))",
    "c_uuid": "md5(n::text)::uuid",
    "c_json": "('{\"a\":' || n || '}')::json",
    "c_date": "date '1966-01-01' + n::int",
    "c_time": "time '00:00' + to_microseconds(n * 1500001)",
    "c_millis": "(timestamp '1969-12-31' + to_milliseconds(n * 61001))::timestamp_ms",
    "c_micros": "timestamp '1969-12-31' + to_microseconds(n * 61000001)",
    "c_nanos": "(timestamp '1969-12-31' + to_microseconds(n * 61000001))::timestamp_ns",
    "c_instant": "timestamptz '2026-01-01 00:00:00+02' + to_hours(n)",
    "c_interval": "to_days(n::int) + to_milliseconds(n)",
    "c_ints": "([n, NULL, 3])[1:n % 4]",
    "c_texts": "(['a,' || n, NULL, ''])[1:n % 4]",
    "c_struct": "CASE WHEN n > 0 THEN {'a': n, 'b': 'x' || n} END",
    "c_structs": "CASE WHEN n > 0 THEN [{'a': n}, {'a': NULL}] END",
    "c_map": "CASE WHEN n > 0 THEN MAP {'k': n} END",
}
# Only DuckDB writes Parquet's intervals.
FOR_ARROW = "SELECT * EXCLUDE (c_interval) FROM made"
Writer = Callable[[duckdb.DuckDBPyConnection, pathlib.Path], object]


def by_duckdb(options: str) -> Writer:
    return lambda duck, file: duck.execute(f"COPY made TO '{file}' (FORMAT parquet, {options})")


def by_pyarrow(**options: object) -> Writer:
    return lambda duck, file: pyarrow.parquet.write_table(duck.sql(FOR_ARROW).to_arrow_table(), file, **options)


WRITERS: dict[str, Writer] = {
    "duckdb": by_duckdb("COMPRESSION snappy"),
    "duckdb_v2": by_duckdb("PARQUET_VERSION v2, COMPRESSION lz4, ROW_GROUP_SIZE 2048"),
    "pyarrow": by_pyarrow(),
    "pyarrow_v2": by_pyarrow(compression="gzip", data_page_version="2.0", row_group_size=999, use_dictionary=False, write_page_index=True),
    "pyarrow_as_spark": by_pyarrow(compression="brotli", flavor="spark", store_schema=False, write_statistics=False),
    "polars": lambda duck, file: polars.DataFrame(duck.sql(FOR_ARROW).to_arrow_table()).write_parquet(file),
}


def duck_with_all_types() -> duckdb.DuckDBPyConnection:
    duck = duckdb.connect(config={"autoinstall_known_extensions": False})
    columns = ", ".join(f"{value} AS {name}" for name, value in COLUMNS.items())
    numbers = f"SELECT id, CASE WHEN id % 7 <> 0 THEN id END AS n FROM range({ROWS}) r (id)"
    duck.execute(f"SET TimeZone = 'UTC'; CREATE TABLE made AS SELECT id, {columns} FROM ({numbers})")
    return duck


def comparable(column: str, value: Any) -> object:
    """Removes the differences between psycopg's and pyarrow's Python values."""
    if isinstance(value, pyarrow.MonthDayNano):
        return datetime.timedelta(days=value.days, microseconds=value.nanoseconds // 1000)
    if isinstance(value, float) and math.isnan(value):
        return "NaN"
    if isinstance(value, uuid.UUID):
        return str(value)
    if column == "c_json" and isinstance(value, str):
        return json.loads(value)
    if column == "c_map" and isinstance(value, list):
        return dict(value)
    return value


def compare(what: str, found: Iterable[Sequence[object]], expected: pyarrow.Table) -> None:
    rows = list(found)
    expect(f"{what}: rows", len(rows), expected.num_rows)
    wrong: dict[str, str] = {}
    for ours, theirs in zip(rows, expected.to_pylist(), strict=True):
        for value, (column, right) in zip(ours, theirs.items(), strict=True):
            if comparable(column, value) != comparable(column, right):
                wrong.setdefault(column, f"{column} of row {theirs['id']} is {value!r} instead of {right!r}")
    require(not wrong, f"{what}: {'; '.join(wrong.values())}")


def all_types(visit: Visit) -> None:
    quire, place = visit.quire, visit.place
    folder = place.scratch()
    with duck_with_all_types() as duck:
        for writer, write in WRITERS.items():
            write(duck, file := folder / f"{writer}.parquet")
            place.put(f"types/{file.name}", file.read_bytes())
            expected = duck.sql(f"FROM '{file}' ORDER BY id").to_arrow_table()
            quire.execute(place.definition(writer, f"types/{file.name}"))
            # The second reading of the table finds its pages decoded.
            for source in (writer, writer, f"read_parquet('{place.url}types/{file.name}')"):
                cursor = quire.execute(f"SELECT * FROM {source} ORDER BY id")
                expect(f"columns of {source}", [column.name for column in cursor.description or []], expected.column_names)
                compare(source, cursor, expected)


def large_row_groups(visit: Visit) -> None:
    quire, place = visit.quire, visit.place
    file = place.scratch() / "large.parquet"
    made = f"""SELECT id, CASE WHEN id % 11 <> 0 THEN 'text ' || id % 1000 END AS label, [id % 5, id % 7] AS pair
        FROM range({LARGE_GROUP_ROWS + 300_000}) r (id)"""
    queries = [
        "SELECT count(*), count(label), count(DISTINCT label), sum(id), sum(id * length(label)), sum(id * pair[2]) FROM large",
        "SELECT * FROM large WHERE id IN (0, 131071, 131072, 917503, 917504, 999999, 1000000, 1299999) ORDER BY id",
        "SELECT count(*), min(id), max(id) FROM large WHERE label = 'text 72' AND id > 500000",
        "SELECT id, label FROM large ORDER BY id DESC LIMIT 3",
    ]
    with duckdb.connect() as duck:
        file.write_bytes(parquet(duck.sql(made).to_arrow_table(), row_group_size=LARGE_GROUP_ROWS))
        expect("rows of the first group", pyarrow.parquet.read_metadata(file).row_group(0).num_rows, LARGE_GROUP_ROWS)
        place.put("large.parquet", file.read_bytes())
        quire.execute(place.definition("large", "large.parquet"))
        duck.execute(f"CREATE VIEW large AS FROM '{file}'")
        for query in queries:
            expect_rows(quire, query, *duck.execute(query).fetchall())


def other_columns(visit: Visit) -> None:
    quire, place = visit.quire, visit.place
    files = {
        "1": parquet({"id": [1], "Name": ["a"], "size": pyarrow.array([10], pyarrow.int32())}),
        "2": parquet({"size": [1 << 40], "Name": ["b"], "id": [2]}),
        "3": parquet({"ID": [3], "NAME": ["c"], "unwanted": [0.5]}),
        "4": parquet({"id": [4]}),
        "5": parquet({"id": pyarrow.array([], pyarrow.int64())}),
    }
    place.put_all({f"columns/{name}.parquet": content for name, content in files.items()})
    place.put_all({"columns/_SUCCESS": b"", "columns/.1.parquet.crc": b"crc", "columns/_temporary/6.parquet": files["1"]})
    quire.execute(place.definition("declared", "columns/", "name text, id int, size bigint"))
    expect_rows(quire, "TABLE declared ORDER BY id", ("a", 1, 10), ("b", 2, 1 << 40), ("c", 3, None), (None, 4, None))
    expect_rows(quire, "SELECT id FROM declared WHERE size IS NULL ORDER BY id", (3,), (4,))
    expect_rows(quire, "SELECT count(*), count(name) FROM declared", (4, 3))
    # A second definition of the same files must not get the decoded pages of the first.
    quire.execute(place.definition("renamed", "columns/[12].parquet", "name text OPTIONS (column_name 'id'), id text OPTIONS (column_name 'Name')"))
    expect_rows(quire, "TABLE renamed ORDER BY id", ("1", "a"), ("2", "b"))
    quire.execute(place.definition("inferred", "columns/1.parquet"))
    expect_rows(quire, "SELECT id, name, size, pg_typeof(size)::text FROM inferred", (1, "a", 10, "integer"))


ODD_KEYS = [None, "plain", "a b", "a/b", "a=b", "a+b", "100%", "%41", "it's", "a*", "[a]", "a?b#c&d", "..", "Zürich 東京"]


def key_folders(visit: Visit) -> None:
    quire, place = visit.quire, visit.place
    rows = [(id, 2020 + id % 2, datetime.date(2026, 1, 1 + id % 3), key) for id, key in enumerate(ODD_KEYS)]
    keys = ["year", "day", "city"]
    table = pyarrow.Table.from_pylist([dict(zip(["id", *keys], one, strict=True)) for one in rows])
    folder = place.scratch()
    pyarrow.parquet.write_to_dataset(table, folder / "pyarrow", keys)
    with duckdb.connect() as duck:
        duck.register("made", table)
        duck.execute(f"COPY made TO '{folder}/duckdb' (FORMAT parquet, PARTITION_BY ({', '.join(keys)}))")
    place.upload(folder, "keys")
    for writer, path in (("pyarrow", "keys/pyarrow"), ("duckdb", "keys/duckdb/*/*/*/*.parquet")):
        quire.execute(place.definition(writer, path))
        expect_rows(quire, f"TABLE {writer} ORDER BY id", *rows)
        for id, key in enumerate(ODD_KEYS):
            found = quire.execute(f"SELECT id FROM {writer} WHERE city {'IS NULL' if key is None else '= %(key)s'}", {"key": key}).fetchall()
            expect(f"ids of {key!r} by {writer}", found, [(id,)])
        expect_rows(quire, f"SELECT id FROM {writer} WHERE year > 2020 AND day = '2026-01-02' ORDER BY id", (1,), (7,), (13,))
        expect_rows(quire, f"SELECT count(*), count(city) FROM {writer} WHERE city <> 'plain' OR city IS NULL", (13, 12))


LONG = "x" * 300
INT96_TIMES = ["1969-12-31 23:59:59", "1970-01-01 00:00:01", "1970-01-02 00:00:00", "2026-01-01 23:00:00", "2026-01-02 01:00:00", "2100-01-01"]
# Each column is written with three rows in a row group. The conditions have the ids of their rows, which count from 0.
BOUNDS: list[tuple[str, pyarrow.Array, dict[str, list[int]]]] = [
    (
        "float8",
        pyarrow.array([1.0, math.nan, 1.0, -0.0, -1.0, -math.inf]),
        {"> 100": [1], "= 'NaN'": [1], "<> 1": [1, 3, 4, 5], ">= 0": [0, 1, 2, 3], "< -5": [5]},
    ),
    ("float4", pyarrow.array([math.nan, 1, 2, math.nan, math.nan, None], pyarrow.float32()), {"> 2": [0, 3, 4], "< 2": [1], "IS NULL": [5]}),
    (
        "text",
        pyarrow.array([f"{LONG}a", f"{LONG}b", f"{LONG}c", "a", "é", "\U0010ffff" * 2000]),
        {f"= '{LONG}c'": [2], f"> '{LONG}b'": [2, 4, 5], f"LIKE '{LONG}%'": [0, 1, 2], "< 'b'": [3], "= 'é'": [4], "> 'é'": [5]},
    ),
    ("bytea", pyarrow.array([b"\x01", b"\x80", b"\xff" * 300]), {r"> '\x7f'": [1, 2], r"< '\x02'": [0]}),
    (
        "timestamp",
        pyarrow.array([datetime.datetime.fromisoformat(text) for text in INT96_TIMES]),
        {"< '1970-01-01'": [0], "= '1970-01-02'": [2], "> '2026-01-02'": [4, 5], "= '2026-01-01 23:00'": [3]},
    ),
    ("bigint", pyarrow.array([1, 1 << 31, (1 << 32) - 1], pyarrow.uint32()), {"> 2147483647": [1, 2], "= 1": [0], "< 0": []}),
    ("numeric(20)", pyarrow.array([1, 1 << 63, (1 << 64) - 1], pyarrow.uint64()), {f">= {1 << 63}": [1, 2], "= 1": [0], "< 0": []}),
    ("numeric(30, 1)", pyarrow.array(map(decimal.Decimal, ["-1.5", "0.5", "12.8"]), pyarrow.decimal128(30, 1)), {"< 0": [0], "> 12": [2]}),
    # These conversions do not keep the order, or take a value beyond its bound.
    ("text", pyarrow.array([2, 10, 30]), {"= '10'": [1], "< '2'": [1]}),
    ("int", pyarrow.array([0.4, 1.0, 1.6]), {"= 2": [2], "= 0": [0]}),
    ("numeric(5, 1)", pyarrow.array(map(decimal.Decimal, ["1.04", "1.50", "1.96"]), pyarrow.decimal128(5, 2)), {"= 2": [2], "<= 1": [0]}),
]


def lying_bounds(visit: Visit) -> None:
    quire, place = visit.quire, visit.place
    folder = place.scratch()
    with duckdb.connect() as duck:
        for number, (_, values, _) in enumerate(BOUNDS):
            table = pyarrow.table({"id": range(len(values)), "v": values})
            (folder / f"pyarrow_{number}").write_bytes(parquet(table, row_group_size=3, use_deprecated_int96_timestamps=True))
            polars.DataFrame(table).write_parquet(folder / f"polars_{number}", row_group_size=3)
            duck.from_arrow(table).write_parquet(str(folder / f"duckdb_{number}"))
    place.upload(folder, "bounds")
    for file in sorted(folder.iterdir()):
        declared, _, conditions = BOUNDS[int(file.name.partition("_")[2])]
        quire.execute(place.definition(file.name, f"bounds/{file.name}", f"id int, v {declared}"))
        # The second time the footer is cached, and the plan may use it.
        for condition, ids in [*conditions.items()] * 2:
            expect_rows(quire, f"SELECT id FROM {file.name} WHERE v {condition} ORDER BY id", *((id,) for id in ids))
        if declared == "float8":
            expect_rows(quire, f"SELECT max(v)::text, min(v)::text FROM {file.name}", ("NaN", "-Infinity"))
            expect_rows(quire, f"SELECT id FROM {file.name} ORDER BY v DESC LIMIT 1", (1,))
            expect_rows(quire, f"SELECT id FROM {file.name} JOIN (VALUES ('NaN'::float8)) other (v) USING (v)", (1,))
