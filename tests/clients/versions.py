"""The versions of PostgreSQL that a run can ask Quire to report, and the PostgreSQL that it is then compared with."""

import argparse
import contextlib
import os
import pathlib
from collections.abc import Iterator

from harness import conda_postgres, postgres_15

DEFAULT = 15


def add_option(parser: argparse.ArgumentParser) -> None:
    meaning = "the value of quire.postgres_version, and the version of PostgreSQL and of its client programs"
    parser.add_argument("--postgres-version", type=int, choices=[DEFAULT, 18], default=DEFAULT, help=meaning)


@contextlib.contextmanager
def programs(version: int) -> Iterator[pathlib.Path]:
    """Makes this version's server, psql and pg_dump the ones that are found, and gives their folder. The default is the machine's own."""
    if version == DEFAULT:
        yield postgres_15()
        return
    with conda_postgres() as folder:
        os.environ |= {"PG_BIN": str(folder), "PATH": f"{folder}{os.pathsep}{os.environ['PATH']}"}
        yield folder
