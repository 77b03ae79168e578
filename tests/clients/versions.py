"""The versions of PostgreSQL that a run can ask Quire to report, and the PostgreSQL that it is then compared with."""

import argparse
import contextlib
import os
import pathlib
import tempfile
from collections.abc import Iterator

from harness.packages import Shelf

from .servers import SCRATCH

DEFAULT = 15
# The releases that conda-forge supplies, because Debian 12 has only PostgreSQL 15.
RELEASES = {18: "18.6"}


def add_option(parser: argparse.ArgumentParser) -> None:
    meaning = "the value of quire.postgres_version, and the version of PostgreSQL and of its client programs"
    parser.add_argument("--postgres-version", type=int, choices=[DEFAULT, *RELEASES], default=DEFAULT, help=meaning)


@contextlib.contextmanager
def programs(version: int) -> Iterator[pathlib.Path | None]:
    """Makes this version's server, psql and pg_dump the ones that are found, and gives their folder. The default is the machine's own."""
    if version == DEFAULT:
        yield None
        return
    # Root runs the server as the user postgres, who cannot read root's cache. micromamba keeps the downloads.
    with tempfile.TemporaryDirectory(prefix="quire-postgres-", dir=SCRATCH) as scratch:
        os.chmod(scratch, 0o755)
        folder = Shelf(pathlib.Path(scratch), {}).conda("postgresql", RELEASES[version])
        os.environ |= {"PG_BIN": str(folder), "PATH": f"{folder}{os.pathsep}{os.environ['PATH']}"}
        yield folder
