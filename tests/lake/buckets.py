"""`quire load` reads objects, globs and folders from an S3 server, and says why when it cannot."""

import argparse
import gzip
import json
import os
import pathlib
import subprocess
import time

import pyarrow
import pyarrow.parquet
from harness import require, row, s3

from .server import Lake, serving, upload

REFUSAL_SECONDS_MAX = 10
WRONG_SECRET = "not-the-secret"
# These rows make an object that takes several requests to download.
LARGE_ROWS = 100_000
OBJECTS = {
    "one two.csv": b"id,name\n1,a\n2,b\n",
    "large.csv": b"id,name\n" + b"".join(b"%d,%s\n" % (id, b"x" * 100) for id in range(LARGE_ROWS)),
    "days/1.csv": b"id,name\n1,a\n",
    "days/2.csv": b"id,name\n2,b\n",
    "days/3.csv.gz": gzip.compress(b"id,name\n3,c\n"),
    "days/_4.csv": b"id,name\n4,a marker\n",
    "days/old/5.csv": b"id,name\n5,deeper\n",
    "sales/_SUCCESS": b"",
    "sales/_committed_1": b'{"added": []}',
    "sales/year=2023/country=DE/.part-0.parquet.crc": b"crc\0",
    "sales/year=2023_$folder$": b"",
    "sales-old/part-0.csv": b"amount\n99\n",
    "unfinished/_SUCCESS": b"",
}
SALES = [(1, 2023, "DE"), (2, 2023, "FR"), (3, 2024, "DE")]
# Each load has its arguments, a query and the query's rows.
LOADS: list[tuple[list[str], str, object]] = [
    (["s3://quire/in/one two.csv", "--table", "one"], "TABLE one ORDER BY id", [(1, "a"), (2, "b")]),
    (["s3://quire/in/large.csv"], "SELECT count(DISTINCT id), sum(length(name)) FROM large", [(LARGE_ROWS, 100 * LARGE_ROWS)]),
    (["s3://quire/in/days/*.csv*", "--table", "days"], "TABLE days ORDER BY id", [(1, "a"), (2, "b"), (3, "c")]),
    (["s3://quire/in/sales/"], "SELECT amount, year, country FROM sales ORDER BY 1", SALES),
    (["s3://quire/in/delta"], "TABLE delta", [(2, "7")]),
]
# Each refusal has its URL, its changes to the environment, and a text that the error must have.
REFUSALS = [
    ("s3://quire/in/one two.csv", {"AWS_SECRET_ACCESS_KEY": WRONG_SECRET}, "403"),
    ("s3://quire/in/days/*.csv", {"AWS_ACCESS_KEY_ID": "nobody"}, "403"),
    ("s3://quire/in/absent.csv", {}, "absent.csv"),
    ("s3://quire/in/*.absent", {}, "*.absent"),
    ("s3://quire/in/unfinished/", {}, "unfinished"),
    ("s3://quire/in/delta/**/*.parquet", {}, "no current file"),
    ("s3://quire/in/delta/code=7/", {}, "no current file"),
    ("s3://quire/in/iceberg", {}, "Iceberg table"),
    ("s3://quire/in/iceberg/data/", {}, "Iceberg table"),
    ("s3://no-such-bucket/one.csv", {}, "no-such-bucket"),
    ("s3://no-such-bucket/*.csv", {}, "no-such-bucket"),
]


def write_tables(folder: pathlib.Path) -> None:
    """Writes a Delta Lake table whose second file has replaced the first, and a folder that looks like an Iceberg table."""
    fields = [{"name": "id", "type": "long"}, {"name": "code", "type": "string"}]
    metadata = {"schemaString": json.dumps({"fields": fields}), "partitionColumns": ["code"]}
    old, new = ({"path": f"code=7/{id}.parquet", "partitionValues": {"code": "7"}} for id in (1, 2))
    first: list[object] = [{"protocol": {"minReaderVersion": 1}}, {"metaData": metadata}, {"add": old}]
    for name in ("delta/_delta_log", "delta/code=7", "iceberg/metadata", "iceberg/data"):
        (folder / name).mkdir(parents=True)
    (folder / f"delta/_delta_log/{0:020}.json").write_text("\n".join(map(json.dumps, first)))
    (folder / f"delta/_delta_log/{1:020}.json").write_text(f"{json.dumps({'remove': old})}\n{json.dumps({'add': new})}")
    (folder / "iceberg/metadata/v1.metadata.json").write_text("{}")
    for id, name in enumerate(("delta/code=7/1", "delta/code=7/2", "iceberg/data/3"), 1):
        pyarrow.parquet.write_table(pyarrow.table({"id": [id]}), folder / f"{name}.parquet")


def fill(args: argparse.Namespace, lake: Lake) -> None:
    folder = args.work / "in"
    for name, content in OBJECTS.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_bytes(content)
    sales = pyarrow.Table.from_pylist([dict(zip(("amount", "year", "country"), sale, strict=True)) for sale in SALES])
    pyarrow.parquet.write_to_dataset(sales, folder / "sales", ["year", "country"], basename_template="part-{i}.parquet")
    write_tables(folder)
    upload(folder, lake.s3_address, "quire/in")


def load(args: argparse.Namespace, lake: Lake, arguments: list[str], changes: dict[str, str]) -> subprocess.CompletedProcess[str]:
    """Runs `quire load` with the test server's endpoint and keys, and with none of the user's AWS variables."""
    environment = {name: value for name, value in os.environ.items() if not name.startswith("AWS_")}
    environment |= s3.environment(lake.s3_address) | changes
    command = [args.quire, "load", *arguments, "--url", lake.url]
    return subprocess.run(command, env=environment, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)


def buckets(args: argparse.Namespace) -> str:
    with serving(args) as lake, lake.connect() as quire:
        fill(args, lake)
        for url, changes, expected in REFUSALS:
            began = time.monotonic()
            ran = load(args, lake, [url, "--table", "refused"], changes)
            seconds = time.monotonic() - began
            require(ran.returncode == 1 and expected in ran.stderr, f"{url} with {changes}: status {ran.returncode}, {ran.stderr}")
            require(seconds < REFUSAL_SECONDS_MAX, f"{url} with {changes} is refused only after {seconds:.0f} s")
            require(WRONG_SECRET not in ran.stderr and s3.SECRETS["AWS_SECRET_ACCESS_KEY"] not in ran.stderr, f"a secret in {ran.stderr}")
            require(row(quire, "SELECT to_regclass('refused')") == (None,), f"{url} with {changes} leaves a table")
        for arguments, query, rows in LOADS:
            ran = load(args, lake, arguments, {})
            require(ran.returncode == 0, f"{arguments}: {ran.stderr}")
            found = quire.execute(query).fetchall()
            require(found == rows, f"{arguments} gives {found}")
    return f"objects, a glob, a partitioned folder and a Delta table load; {len(REFUSALS)} loads with wrong keys or names are refused"
