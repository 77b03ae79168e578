"""The files of an Iceberg table: its metadata, manifest list, manifests and a deletion vector."""

import gzip
import itertools
import json
import pathlib
import random
import shutil
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any

import psycopg
from harness import create_server, iceberg, lake_flags, psql
from harness.iceberg import Record

from .mutation import mutated, overwritten
from .standalone import Target, strict_node
from .targets import Case, internal
from .wire import ANSWER_SECONDS_MAX, Connection

ROWS = 1000
DELETED = range(0, ROWS, 7)
QUERY = "SELECT count(*), max(name) FROM fuzzed WHERE id > 0"
PLACES = ["nothing", "metadata", "manifest list", "data manifest", "delete manifest", "vector"]
NUMBERS = [-1, 0, 1, 2, 3, (1 << 31) - 1, 1 << 32, (1 << 63) - 1, -(1 << 63)]
TYPES = ["int", "double", "date", "time", "timestamp_ns", "uuid", "decimal(38, 38)", "decimal(0, 99)", "variant"]
JSON_VALUES: list[Any] = [*NUMBERS, *TYPES, None, 1e300, "", [], {}, {"type": "list"}, {"type": "struct", "fields": []}]


def leaves(tree: Any) -> Iterator[tuple[Any, Any]]:
    """Each value in a tree of dictionaries and lists, as its container and its key."""
    for key in tree if isinstance(tree, dict) else range(len(tree)) if isinstance(tree, list) else ():
        yield tree, key
        yield from leaves(tree[key])


def broken_bytes(whole: bytes, rng: random.Random) -> bytes:
    return overwritten(whole, rng) if rng.random() < 0.5 else mutated(whole, [whole], rng)


def broken_json(metadata: Record, rng: random.Random) -> bytes:
    tree = json.loads(json.dumps(metadata))
    container, key = rng.choice(list(leaves(tree)))
    if rng.random() < 0.8:
        container[key] = rng.choice(JSON_VALUES)
        return json.dumps(tree).encode()
    text = json.dumps(tree).encode()
    return broken_bytes(rng.choice([text, gzip.compress(text, mtime=0)]), rng)


def broken_avro(ty: Record, records: Sequence[Record], rng: random.Random) -> bytes:
    """Changes one number, the records below the compression, or the whole file."""
    match rng.randrange(3):
        case 0:
            container, key = rng.choice([(tree, key) for tree, key in leaves(records) if isinstance(tree[key], int)])
            container[key] = rng.choice(NUMBERS)
            return iceberg.avro_file(ty, records)
        case 1:
            block = b"".join(iceberg.encoded(ty, record) for record in records)
            return iceberg.avro_file(ty, records, broken_bytes(block, rng))
        case _:
            return broken_bytes(iceberg.avro_file(ty, records), rng)


def write_table(lake: pathlib.Path, version: int, place: str, rng: random.Random) -> bytes:
    """Replaces the table's metadata by files with new names, of which one is broken. Returns the broken bytes."""
    folder, files = lake / "t/metadata", {}
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)

    def write_avro(name: str, ty: Record, records: Sequence[Record]) -> pathlib.Path:
        files[name] = broken_avro(ty, records, rng) if place == name else iceberg.avro_file(ty, records)
        (file := folder / f"{version:010}-{len(files)}.avro").write_bytes(files[name])
        return file

    bounds = {
        "null_value_counts": [{"key": 1, "value": 0}],
        "lower_bounds": [{"key": 1, "value": (1).to_bytes(8, "little")}, {"key": 2, "value": b"n"}],
        "upper_bounds": [{"key": 1, "value": ROWS.to_bytes(8, "little")}, {"key": 2, "value": b"o"}],
    }
    data = iceberg.entry(lake / "rows.parquet", ROWS, iceberg.DATA, 1, **bounds)
    bitmap = iceberg.roaring(DELETED)
    files["vector"] = broken_bytes(bitmap, rng) if place == "vector" else bitmap
    puffin = folder / f"{version:010}.puffin"
    vector = iceberg.vector_entry(puffin, files["vector"], len(DELETED), data["data_file"]["file_path"])
    manifests = [
        iceberg.listed(write_avro(name, iceberg.ENTRY_TYPE, [entry]), [entry], 1)
        for name, entry in (("data manifest", data), ("delete manifest", vector))
    ]
    metadata = iceberg.metadata(lake / "t", write_avro("manifest list", iceberg.LISTED_TYPE, manifests), 1, 3)
    files["metadata"] = broken_json(metadata, rng) if place == "metadata" else json.dumps(metadata).encode()
    (folder / f"v{version}.metadata.json").write_bytes(files["metadata"])
    return files.get(place, b"")


@contextmanager
def iceberg_files(quire: pathlib.Path, work: pathlib.Path, log: pathlib.Path) -> Iterator[Case]:
    """A broken table may be refused, or give other rows. A whole one gives its rows, whatever came before."""
    (lake := work.resolve() / "lake").mkdir()
    versions = itertools.count(1)
    with strict_node(quire, work, log, *lake_flags(work / "lake.toml", {"fuzz": {"url": str(lake)}})) as server:
        rows = f"SELECT n::bigint AS id, 'n' || n AS name FROM generate_series(1, {ROWS}) n"
        with psycopg.connect(server.url, autocommit=True) as setup:
            with setup.cursor().copy(f"COPY ({rows}) TO STDOUT (FORMAT parquet)") as copy:
                (lake / "rows.parquet").write_bytes(b"".join(copy))
            create_server(setup, "fuzz")
        write_table(lake, next(versions), "nothing", random.Random(0))
        psql(server.url, "CREATE FOREIGN TABLE fuzzed () SERVER fuzz OPTIONS (format 'iceberg', path 't')")

        def run(rng: random.Random) -> tuple[bytes, str | None]:
            place = rng.choice(PLACES)
            broken = write_table(lake, next(versions), place, rng)
            connection = Connection(server.port, ANSWER_SECONDS_MAX)
            try:
                answer = connection.run(QUERY)
            finally:
                connection.close()
            if place == "nothing" and answer.rows != [[b"%d" % (ROWS - len(DELETED)), b"n999"]]:
                return b"", f"the whole table gives {answer.errors or answer.rows}"
            return f"{place} -- ".encode() + broken, internal(answer)

        yield run


ICEBERG_TARGETS: dict[str, Target] = {"iceberg": iceberg_files}
