"""A new PostgreSQL beside a new Quire, and the client programs that the parts run on them."""

import argparse
import contextlib
import os
import pathlib
import signal
import subprocess
from collections.abc import Iterator, Sequence
from urllib.parse import quote

from clients import servers
from contention.load import Failed
from harness.packages import Shelf
from harness.parts import require
from harness.postgres import Postgres
from harness.servers import Dev, running
from migrate.stage import Database

PACKAGE_VERSION = "18.6"
SETTINGS = {"wal_level": "logical", "fsync": "off", "max_replication_slots": 40}
ERROR_CHARACTERS_MAX = 2000


def programs(args: argparse.Namespace, version: int) -> pathlib.Path:
    """The folder with the programs of PostgreSQL 15 or 18."""
    if version == 15:
        return servers.Postgres().bin
    if args.pg18:
        require((args.pg18 / "bin" / "initdb").exists(), f"{args.pg18} has no bin/initdb")
        return args.pg18 / "bin"
    # The server does not run as root, so it could not read a package in root's cache.
    return Shelf(args.work, {}).conda("postgresql", PACKAGE_VERSION)


@contextlib.contextmanager
def postgres_server(args: argparse.Namespace, version: int = 18) -> Iterator[Postgres]:
    postgres = Postgres(args.work, args.logs, f"postgres-{version}", SETTINGS, bin=programs(args, version))
    # This is PostgreSQL's fast shutdown, which ends open sessions.
    postgres.process.stop_signal = signal.SIGINT
    with running(postgres):
        postgres.start()
        require_version(postgres.url, version)
        yield postgres


@contextlib.contextmanager
def quire_server(args: argparse.Namespace) -> Iterator[Dev]:
    """It has the superuser postgres too, so that owners have the same name on both servers."""
    quire = Dev(args.quire, args.work / "quire", args.logs / "quire.log", "--storage-nodes", 1)
    with running(quire):
        quire.start()
        output("psql", "-X", "-d", quire.url, "-c", "CREATE ROLE postgres SUPERUSER LOGIN")
        yield quire


def quire_database(quire: Dev, name: str) -> Database:
    return Database(f"postgres://postgres@{quire.address}/quire", name)


def with_settings(url: str, settings: dict[str, object]) -> str:
    options = " ".join(f"-c {name}={value}" for name, value in settings.items())
    return f"{url}?options={quote(options)}"


def require_version(url: str, version: int) -> None:
    found = output("psql", "-XAt", "-d", url, "-c", "SHOW server_version_num").strip()
    require(int(found) // 10_000 == version, f"{url} reports version {found} instead of {version}")


def output(*command: object, cwd: pathlib.Path | None = None) -> str:
    """Runs a client program that must succeed."""
    words = [str(word) for word in command]
    environment = os.environ | {"PGTZ": "UTC", "PGCLIENTENCODING": "UTF8"}
    done = subprocess.run(words, cwd=cwd, env=environment, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    if done.returncode:
        raise Failed(f"{' '.join(words)}:\n{done.stderr.strip()[-ERROR_CHARACTERS_MAX:]}")
    return done.stdout


def load(postgres: Postgres, url: str, scripts: Sequence[pathlib.Path]) -> None:
    """Runs each script with that server's psql in the script's own folder, where it may read files. The first error ends the load."""
    for script in scripts:
        require(script.is_file(), f"there is no file {script}")
        output(postgres.bin / "psql", "-Xq", "-v", "ON_ERROR_STOP=1", "-d", url, "-f", script, cwd=script.parent)
