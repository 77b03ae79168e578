"""Targets for the readers of `quire load`.

A file may be refused. A finding is a crash, no answer, an internal error, or a value that does not fit the type that was inferred for it.
"""

import bz2
import gzip
import lzma
import os
import pathlib
import random
import re
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from functools import partial

from clients.servers import Failed, Quire, running

from .mutation import mutated
from .standalone import Target
from .targets import Case
from .wire import ANSWER_SECONDS_MAX, HOST, Connection, Silence

CSV = 'id,name,price,at,ok\n1,"Lee, ""Ann""\nJosé","1,234.50",2024-01-31T10:30:00.5+01:00,true\n2,,(3.25),1/31/24 6:05 PM Z,n/a\n'
SPREADSHEET = "sep=;\r\nReport;;;\r\n\r\nZip;Größe;Tag;\r\n01234;1.234,5;31.01.2024;\r\n99999;1,5E-03;3rd Feb 2024;\r\n"
TSV = "1\t07:00:01\t123e4567-e89b-12d3-a456-426614174000\t9223372036854775807\r"
JSON_LINES = b'{"id":1,"name":"Jos\\u00e9","price":1.50,"day":"2024-01-31"}\n{"id":-2e3,"tags":[1,{"a":null}],"ok":true}\n'
FOLDERS = [b"year=2024", b"ield=1.0", b"at=2024-01-31%2010%3A30%3A00", b"name=Jos%C3%A9", b"k=__HIVE_DEFAULT_PARTITION__"]
# File systems allow 255.
FOLDER_BYTES_MAX = 200
# The contents of a nested JSON value are the server's to check.
WRONG = re.compile(r"internal error|is not a (number|date)|invalid input syntax for type (?!json)|out of range|numeric field overflow")


def text_samples(_: Connection) -> list[bytes]:
    plain = [CSV.encode(), SPREADSHEET.encode("cp1252"), TSV.encode(), JSON_LINES]
    return [*plain * 4, SPREADSHEET.encode("utf-16"), gzip.compress(plain[0], mtime=0), bz2.compress(plain[0]), lzma.compress(plain[0])]


def parquet_samples(connection: Connection) -> list[bytes]:
    query = "SELECT 1 AS id, 'a' AS name, ARRAY[1, 2] AS list, md5('a')::uuid AS token, 1.5::numeric(5,2) AS price"
    return [bytes(connection.run(f"COPY ({query}) TO STDOUT (FORMAT parquet)").copied)]


@contextmanager
def files(
    make_samples: Callable[[Connection], list[bytes]], options: list[str], quire: pathlib.Path, work: pathlib.Path, log: pathlib.Path
) -> Iterator[Case]:
    with running(Quire(quire), 1, log.parent, False) as [server], closing(Connection(server.port, ANSWER_SECONDS_MAX)) as connection:
        samples, file = make_samples(connection), work / "loaded"
        command = [str(quire), "load", str(file), "--url", f"postgres://quire@{HOST}:{server.port}/quire", *options]

        def load(data: bytes) -> tuple[int, str]:
            file.write_bytes(data)
            connection.run("DROP TABLE IF EXISTS loaded")
            try:
                done = subprocess.run(command, env={}, capture_output=True, timeout=ANSWER_SECONDS_MAX, check=False)
            except subprocess.TimeoutExpired as error:
                raise Silence from error
            return done.returncode, done.stderr.decode(errors="replace")

        def run(rng: random.Random) -> tuple[bytes, str | None]:
            data = mutated(rng.choice(samples), samples, rng)
            status, errors = load(data)
            return data, f"exit status {status}: {errors}" if status not in (0, 1) or WRONG.search(errors) else None

        for status, errors in map(load, set(samples)):
            if status != 0:
                raise Failed(f"a sample does not load: {errors}")
        yield run


@contextmanager
def folders(quire: pathlib.Path, work: pathlib.Path, _: pathlib.Path) -> Iterator[Case]:
    def run(rng: random.Random) -> tuple[bytes, str | None]:
        name = mutated(rng.choice(FOLDERS), FOLDERS, rng).translate(None, b"\0/")[:FOLDER_BYTES_MAX]
        with tempfile.TemporaryDirectory(dir=work) as root:
            folder = pathlib.Path(root, "f" + os.fsdecode(name))
            folder.mkdir()
            (folder / "loaded").write_text("field,n\n1,2\n")
            command = [str(quire), "load", f"{root}/*/loaded", "--dry-run"]
            try:
                done = subprocess.run(command, env={}, capture_output=True, timeout=ANSWER_SECONDS_MAX, check=False)
            except subprocess.TimeoutExpired as error:
                raise Silence from error
        return name, None if done.returncode in (0, 1) else f"exit status {done.returncode}: {done.stderr!r}"

    yield run


LOAD_TARGETS: dict[str, Target] = {
    "load-text": partial(files, text_samples, []),
    "load-folders": folders,
    "load-parquet-footers": partial(files, parquet_samples, ["--dry-run"]),
}
