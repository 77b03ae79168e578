"""DuckDB and pyarrow read the files that COPY TO writes."""

import gzip
import pathlib

import duckdb
import pyarrow.dataset
from harness import expect, require

from .foreign_values import ODD_KEYS, compare
from .places import Place, Visit, expect_rows, refused

ROWS = 3000
SOLD = f"""
CREATE TABLE sold AS SELECT id, n % 2 = 0 AS is_paid, (n / 7.0)::numeric(15, 2) AS price, n / 3.0::float8 AS weight,
    repeat('é",' || chr(10), n % 3) AS note, date '1966-01-01' + n AS day, timestamptz '2026-01-01' + n * interval '61.000001 s' AS at,
    decode(md5(n::text), 'hex') AS hash, (ARRAY[n, NULL])[1:n % 3] AS items
FROM (SELECT id, CASE WHEN id % 7 <> 0 THEN id END AS n FROM generate_series(1, {ROWS}) id) numbers
"""


def downloaded(place: Place, path: str) -> pathlib.Path:
    folder, contents = place.scratch(), place.contents(path)
    require("_SUCCESS" in contents, f"{path} has only {list(contents)}")
    for name, content in contents.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_bytes(content)
    return folder


def exported_rows(visit: Visit) -> None:
    quire, place = visit.quire, visit.place
    quire.execute(SOLD)
    rows = quire.execute("TABLE sold ORDER BY id").fetchall()
    export = f"COPY sold TO '{place.url}out/sold/' (FORMAT parquet)"
    expect("exported rows", quire.execute(export).rowcount, ROWS)
    folder = downloaded(place, "out/sold")
    compare("pyarrow", rows, pyarrow.dataset.dataset(folder).to_table().sort_by("id"))
    with duckdb.connect() as duck:
        compare("DuckDB", rows, duck.sql(f"FROM '{folder}/*.parquet' ORDER BY id").to_arrow_table())
    quire.execute(place.definition("sold_again", "out/sold/"))
    expect_rows(quire, "TABLE sold_again ORDER BY id", *rows)
    before = place.contents("out/sold")
    refused(quire, export, "58P02")
    require(place.contents("out/sold") == before, "a refused COPY has changed the files")
    quire.execute("BEGIN")
    quire.execute(f"COPY (SELECT 1 AS id, 'a,b' AS note) TO '{place.url}out/text/one.csv.gz' (FORMAT csv, HEADER)")
    quire.execute("ROLLBACK")
    expect("the file after ROLLBACK", gzip.decompress(place.contents("out/text").get("one.csv.gz", b"")), b'id,note\n1,"a,b"\n')
    failing = "SELECT 1 / (200000 - n) AS v FROM generate_series(1, 200000) n"
    refused(quire, f"COPY ({failing}) TO '{place.url}out/failed/' (FORMAT parquet)", "22012")
    expect("the files of a COPY that has failed", list(place.contents("out/failed")), [])


def exported_partitions(visit: Visit) -> None:
    quire, place = visit.quire, visit.place
    rows = list(enumerate(ODD_KEYS))
    quire.execute("CREATE TABLE cities (id int, city text)")
    quire.cursor().executemany("INSERT INTO cities VALUES (%s, %s)", rows)
    quire.execute(f"COPY cities TO '{place.url}out/cities/' (FORMAT parquet, PARTITION_BY (city))")
    folder = downloaded(place, "out/cities")
    compare("pyarrow", rows, pyarrow.dataset.dataset(folder, partitioning="hive").to_table().sort_by("id"))
    with duckdb.connect() as duck:
        found = duck.sql(f"SELECT id, city FROM read_parquet('{folder}/*/*.parquet', hive_partitioning = true) ORDER BY id")
        compare("DuckDB", rows, found.to_arrow_table())
    expect_rows(quire, f"SELECT id, city FROM read_parquet('{place.url}out/cities/') ORDER BY id", *rows)
