"""Runs `quire load` against a server, and compares the table with a data frame."""

import argparse
import collections
import datetime
import decimal
import pathlib
import subprocess
import traceback
from collections.abc import Callable
from dataclasses import dataclass

import numpy
import pandas
import psycopg
from harness import Connection, Dev, Failed, require

LOAD_SECONDS_MAX = 300


def comparable(value: object) -> object:
    """Removes what differs between readers of the same value: the type of a number, of a list, of NULL, and of a day's midnight."""
    if isinstance(value, dict):
        return frozenset((key, comparable(item)) for key, item in value.items())
    if isinstance(value, list | numpy.ndarray):
        return tuple(map(comparable, value))
    if pandas.isna(value):
        return None
    if isinstance(value, bool | numpy.bool_):
        return ("boolean", bool(value))
    if isinstance(value, int | float | numpy.number):
        return decimal.Decimal(str(value))
    if isinstance(value, datetime.date):
        return pandas.Timestamp(value)
    if isinstance(value, datetime.timedelta):
        return pandas.Timedelta(value)
    return value


@dataclass
class Loader:
    """A case's own folder, in which the command runs, and an empty database."""

    quire: pathlib.Path
    url: str
    connection: Connection
    folder: pathlib.Path

    def write(self, name: str, content: str | bytes) -> pathlib.Path:
        path = self.folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content.encode() if isinstance(content, str) else content)
        return path

    def command(self, *arguments: object) -> list[str]:
        """Paths become relative, so that an expected word cannot match the name of the case's folder."""
        words = [str(word.relative_to(self.folder) if isinstance(word, pathlib.Path) else word) for word in arguments]
        return [str(self.quire), "load", *words, "--url", self.url]

    def run(self, *arguments: object) -> subprocess.CompletedProcess[str]:
        self.connection.execute("DROP TABLE IF EXISTS t")
        command = self.command(*arguments)
        return subprocess.run(command, cwd=self.folder, capture_output=True, text=True, timeout=LOAD_SECONDS_MAX, check=False)

    def loads(self, expected: pandas.DataFrame, *arguments: object, names: list[str] | None = None, note: str = "") -> None:
        """The load must make the table `t` with the frame's rows. Its columns have `names`, or the frame's names in lower case."""
        done = self.run(*arguments)
        require(done.returncode == 0, f"{done.args[2:-2]}: status {done.returncode}: {done.stderr.strip()}")
        require(note in done.stderr, f"{done.args[2:-2]}: no note says {note!r}: {done.stderr.strip()}")
        cursor = self.connection.execute("TABLE t", prepare=False)
        found_names = [column.name for column in cursor.description or []]
        names = names or [name.lower() for name in expected.columns]
        require(found_names == names, f"{done.args[2:-2]}: the columns are {found_names}, not {names}")
        found = collections.Counter(tuple(map(comparable, row)) for row in cursor)
        wanted = collections.Counter(tuple(map(comparable, row)) for row in expected.itertuples(index=False))
        require(wanted, f"{done.args[2:-2]}: the other reader has no rows")
        require(found == wanted, f"{done.args[2:-2]}: has {list(found - wanted)[:2]}, lacks {list(wanted - found)[:2]}")

    def refuses(self, words: list[str], *arguments: object) -> None:
        """The load must fail with all these words in its message, and leave no table `t`."""
        done = self.run(*arguments)
        is_refused = done.returncode == 1 and all(word in done.stderr for word in words)
        require(is_refused, f"{done.args[2:-2]}: expected a refusal with {words}, got status {done.returncode}: {done.stderr.strip()}")
        require(self.connection.execute("SELECT to_regclass('t')").fetchone() == (None,), f"{done.args[2:-2]}: a table stays")


Case = Callable[[Loader], str | None]


def run_cases(args: argparse.Namespace, *cases: Case) -> str:
    """Runs all cases on one server, also after a failure. A case may return figures to print."""
    server = Dev(args.quire, args.work / "data", args.logs / "quire.log")
    figures, failures = [], []
    with server:
        for case in cases:
            folder = args.work / case.__name__
            folder.mkdir()
            try:
                with psycopg.connect(server.url, autocommit=True, options="-c timezone=UTC") as connection:
                    if found := case(Loader(args.quire, server.url, connection, folder)):
                        figures.append(found)
            except Failed as error:
                failures.append(f"{case.__name__}: {error}")
            except Exception:  # noqa: BLE001 - It is reported with the other failures.
                failures.append(f"{case.__name__}: {traceback.format_exc()}")
    summary = "\n".join([f"{len(cases) - len(failures)} of {len(cases)} cases pass", *figures, *failures])
    require(not failures, summary)
    return summary


def orders() -> pandas.DataFrame:
    """A small table with the usual types, and texts that need quotes."""
    return pandas.DataFrame(
        {
            "id": [1, 2, 3, 4],
            "customer": ['Lee, "Ann"', "José\nNg", None, "<Bo> & C:\\Co"],
            "price": [1.5, -0.125, 1234567.891, None],
            "paid": [True, False, True, False],
        }
    )
