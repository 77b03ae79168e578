"""A new PostgreSQL beside a new Quire, and the client programs that the parts run on them."""

import argparse
import contextlib
import pathlib
from collections.abc import Iterator, Sequence
from urllib.parse import quote

import harness
from harness import Dev, Postgres, Shelf, postgres_15, psql, require
from harness.packages import POSTGRES_18
from migrate.stage import Database

SETTINGS = {"wal_level": "logical", "fsync": "off", "max_replication_slots": 40}


def programs(args: argparse.Namespace, version: int) -> pathlib.Path:
    """The folder with the programs of PostgreSQL 15 or 18."""
    if version == 15:
        return postgres_15()
    if args.pg18:
        require((args.pg18 / "bin" / "postgres").exists(), f"{args.pg18} has no bin/postgres")
        return args.pg18 / "bin"
    # The server does not run as root, so it could not read a package in root's cache.
    return Shelf(args.work).conda("postgresql", POSTGRES_18)


@contextlib.contextmanager
def postgres_server(args: argparse.Namespace, version: int = 18) -> Iterator[Postgres]:
    with Postgres(args.work, args.logs, f"postgres-{version}", SETTINGS, bin=programs(args, version)) as postgres:
        require_version(postgres.url, version)
        yield postgres


@contextlib.contextmanager
def quire_server(args: argparse.Namespace) -> Iterator[Dev]:
    """It has the superuser postgres too, so that owners have the same name on both servers."""
    with Dev(args.quire, args.work / "quire", args.logs / "quire.log", "--storage-nodes", 1) as quire:
        psql(quire.url, "CREATE ROLE postgres SUPERUSER LOGIN")
        yield quire


def quire_database(quire: Dev, name: str) -> Database:
    return Database(f"postgres://postgres@{quire.address}/quire", name)


def with_settings(url: str, settings: dict[str, object]) -> str:
    options = " ".join(f"-c {name}={value}" for name, value in settings.items())
    return f"{url}?options={quote(options)}"


def require_version(url: str, version: int) -> None:
    [found] = psql(url, "SHOW server_version_num")
    require(int(found) // 10_000 == version, f"{url} reports version {found} instead of {version}")


def output(*command: object, cwd: pathlib.Path | None = None) -> str:
    """Runs a client program that must succeed."""
    return harness.output(*command, cwd=cwd, env={"PGTZ": "UTC", "PGCLIENTENCODING": "UTF8"})


def load(postgres: Postgres, url: str, scripts: Sequence[pathlib.Path]) -> None:
    """Runs each script with that server's psql in the script's own folder, where it may read files. The first error ends the load."""
    for script in scripts:
        require(script.is_file(), f"there is no file {script}")
        output(postgres.bin / "psql", "-Xq", "-v", "ON_ERROR_STOP=1", "-d", url, "-f", script, cwd=script.parent)
