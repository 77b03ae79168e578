"""PostgreSQL 18 with pgvector, from conda-forge, for benchmarks and tests. It needs micromamba."""

import contextlib
import os
import pathlib
import shutil
import tempfile
from collections.abc import Iterator, Mapping

from harness.postgres import Postgres, called
from harness.servers import Unfit, running

PACKAGES = ("postgresql==18.6", "pgvector==0.8.1")


@contextlib.contextmanager
def programs() -> Iterator[pathlib.Path]:
    """Installs both into a temporary folder, and gives the folder with their programs."""
    if not shutil.which("micromamba"):
        raise Unfit("pgvector comes from conda-forge: install micromamba")
    # Root runs the server as the user postgres, who cannot read root's cache. micromamba keeps the downloads.
    with tempfile.TemporaryDirectory(prefix="quire-pgvector-", dir=os.environ.get("TMPDIR", "/var/tmp")) as scratch:
        os.chmod(scratch, 0o755)
        prefix, channel = pathlib.Path(scratch) / "conda", ["--override-channels", "--channel", "conda-forge"]
        called(["micromamba", "create", "--quiet", "--yes", "--prefix", prefix, *channel, *PACKAGES])
        yield prefix / "bin"


@contextlib.contextmanager
def started(work: pathlib.Path, logs: pathlib.Path, settings: Mapping[str, object] | None = None) -> Iterator[Postgres]:
    """Gives a running server on which `CREATE EXTENSION vector` works. Its `bin` also has psql and pg_dump."""
    with programs() as folder:
        server = Postgres(work, logs, "pgvector", settings, bin=folder)
        with running(server):
            server.start()
            yield server
