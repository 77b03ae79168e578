"""Locations with other programs' files, one in a bucket and one in a folder, and what tests of foreign tables do with them."""

import argparse
import concurrent.futures
import contextlib
import pathlib
import tempfile
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any

import harness
import psycopg
import pyarrow
import pyarrow.fs
import pyarrow.parquet
from cold.store import Store
from harness import Connection, Failed, expect, require, s3
from psycopg import sql

from .server import bucket_at

UPLOADS_AT_ONCE = 8
BUCKET_URL = f"s3://{s3.BUCKET}/lake/"


@dataclass
class Place:
    """A location. Its foreign server has the same name."""

    name: str
    # What an address in COPY begins with.
    url: str
    files: pyarrow.fs.FileSystem
    root: str
    work: pathlib.Path

    def put(self, path: str, content: bytes) -> None:
        if self.files.type_name == "local":
            pathlib.Path(self.root, path).parent.mkdir(parents=True, exist_ok=True)
        with self.files.open_output_stream(f"{self.root}/{path}", compression=None) as stream:
            stream.write(content)

    def put_all(self, contents: Mapping[str, bytes]) -> None:
        with concurrent.futures.ThreadPoolExecutor(UPLOADS_AT_ONCE) as pool:
            list(pool.map(self.put, contents, contents.values()))

    def upload(self, folder: pathlib.Path, path: str) -> None:
        self.put_all({f"{path}/{file.relative_to(folder)}": file.read_bytes() for file in folder.rglob("*") if file.is_file()})

    def remove(self, path: str) -> None:
        self.files.delete_file(f"{self.root}/{path}")

    def contents(self, path: str) -> dict[str, bytes]:
        """The files below a folder, by their paths within it."""
        top, found = f"{self.root}/{path}".rstrip("/"), {}
        for info in self.files.get_file_info(pyarrow.fs.FileSelector(top, allow_not_found=True, recursive=True)):
            if info.is_file:
                with self.files.open_input_file(info.path) as file:
                    found[info.path.removeprefix(f"{top}/")] = file.read()
        return found

    def scratch(self) -> pathlib.Path:
        """A new folder outside of all locations."""
        return pathlib.Path(tempfile.mkdtemp(dir=self.work))

    def definition(self, table: str, path: str, columns: str = "") -> str:
        return f"CREATE FOREIGN TABLE {table} ({columns}) SERVER {self.name} OPTIONS (path {quoted(path)})"


@dataclass
class Places:
    # Nodes reach the bucket through its proxy, which logs their requests. The tests themselves go past the proxy.
    store: Store
    bucket: Place
    folder: Place

    def locations(self, endpoint: str = "") -> harness.Locations:
        bucket: dict[str, str | bool] = {"url": self.bucket.url, "endpoint": endpoint or self.store.env["AWS_ENDPOINT"], "writable": True}
        return {self.bucket.name: bucket, self.folder.name: {"url": self.folder.url, "writable": True}}


@dataclass
class Visit:
    """What a check works on: a superuser's session, whose search path is an empty schema, and one location."""

    url: str
    quire: Connection
    place: Place
    store: Store


@contextlib.contextmanager
def places(args: argparse.Namespace, latency_ms: float = 0) -> Iterator[Places]:
    store = Store(argparse.Namespace(logs=args.logs, latency_ms=latency_ms), args.work / "s3")
    (folder := args.work.resolve() / "lake").mkdir()
    with store.server, store.proxy:
        bucket = Place("bucket", BUCKET_URL, bucket_at(store.server.address), f"{s3.BUCKET}/lake", args.work)
        yield Places(store, bucket, Place("folder", f"{folder}/", pyarrow.fs.LocalFileSystem(), str(folder), args.work))


def connect(url: str, **changes: Any) -> Connection:
    """A statement that hangs fails."""
    options = f"-c timezone=UTC -c statement_timeout={harness.PATIENCE_SECONDS}s"
    return psycopg.connect(url, autocommit=True, prepare_threshold=None, options=options, **changes)


def quoted(text: str) -> str:
    return str(sql.Literal(text).as_string())


def parquet(columns: Mapping[str, object] | pyarrow.Table, **options: object) -> bytes:
    sink = pyarrow.BufferOutputStream()
    pyarrow.parquet.write_table(pyarrow.table(columns), sink, **options)
    return bytes(sink.getvalue())


def expect_rows(quire: Connection, query: str, *expected: tuple[object, ...]) -> None:
    expect(query, quire.execute(query).fetchall(), list(expected))


def refused(quire: Connection, statement: str, *sqlstates: str, naming: str = "") -> str:
    """Returns all the text of the error, which must have one of the codes."""
    try:
        quire.execute(statement)
    except psycopg.Error as error:
        require(error.sqlstate in sqlstates, f"{statement}: {error.sqlstate} instead of {' or '.join(sqlstates)}: {error}")
        require(naming in str(error), f"{statement}: the error does not name {naming}: {error}")
        return str(error)
    raise Failed(f"{statement}: no error instead of {' or '.join(sqlstates)}")
