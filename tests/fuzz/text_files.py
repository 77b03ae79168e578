"""Targets for `read_csv` and `read_json`: the inference of columns, and the reading of rows with and without it."""

import pathlib
import random
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial

from .mutation import mutated
from .standalone import Target, strict_node
from .targets import Case, Session, internal
from .wire import ANSWER_SECONDS_MAX, Connection

CSV_SAMPLES = [
    b'a,b,Zip,at\n1,"x,""y""\nz",00501,2024-02-29T10:00:01.5+01:00\n-2,,10001,2024-03-01T00:00Z\n',
    b"\xef\xbb\xbf;a;a;b\r\n" + b"true;1.50;2024-02-29;1e-05\r\n" * 30 + b"\r\n",
    "a\tb\n1\t\u00e9\n".encode("utf-16"),
]
JSON_SAMPLES = [
    b'{"a": 1, "b": "x\\"}\\u00e9", "n": {"k": [1, null]}}\n{"A": 2.5e3, "at": "2024-02-29 10:00"}\n',
    b'[\n {"a": 1, "b": true},\n {"": null, "b": false}\n]\n',
]


@contextmanager
def text_files(function: str, samples: list[bytes], quire: pathlib.Path, work: pathlib.Path, log: pathlib.Path) -> Iterator[Case]:
    """A file may be refused, but not with an internal error."""
    folder = work / "files"
    folder.mkdir()
    with strict_node(quire, work, log, "--lake", folder) as server:
        session = Session(partial(Connection, server.port, ANSWER_SECONDS_MAX))

        def run(rng: random.Random) -> tuple[bytes, str | None]:
            data = mutated(rng.choice(samples), samples, rng)
            file = folder / f"{rng.getrandbits(64):x}"
            file.write_bytes(data)
            columns = rng.choice(["", "", " AS t(a numeric, b text)"])
            try:
                return data, internal(session.get().run(f"SELECT * FROM {function}('files/{file.name}'){columns}"))
            except BaseException:
                session.forget()
                raise
            finally:
                file.unlink()

        yield run
        session.forget()


TEXT_FILE_TARGETS: dict[str, Target] = {
    "read-csv": partial(text_files, "read_csv", CSV_SAMPLES),
    "read-json": partial(text_files, "read_json", JSON_SAMPLES),
}
