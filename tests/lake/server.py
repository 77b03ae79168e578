"""Quire over an S3 server or a directory, with a certificate and a password."""

import argparse
import contextlib
import pathlib
import tarfile
from collections.abc import Iterator
from dataclasses import dataclass

import harness
import psycopg
import pyarrow.fs
from harness import Connection, Dev, s3, wait_until

PASSWORD = "a-password-of-tests"
# Released data has its storage nodes' addresses in the log.
RELEASED_STORAGE_PORT = 27101
LEVEL_SECONDS_MAX = 30
PREFIX = "quire/data"


@dataclass
class Lake:
    quire: Dev
    certificate: pathlib.Path
    s3_address: str

    @property
    def url(self) -> str:
        return f"postgres://quire:{PASSWORD}@{self.quire.address}/quire"

    @property
    def catalog(self) -> str:
        return f"https://{self.quire.http}/iceberg/quire"

    def connect(self) -> Connection:
        return psycopg.connect(self.url, autocommit=True, options="-c timezone=UTC")


def bucket_at(address: str) -> pyarrow.fs.S3FileSystem:
    key, secret, region = s3.SECRETS.values()
    return pyarrow.fs.S3FileSystem(access_key=key, secret_key=secret, region=region, endpoint_override=address)


def keys(address: str, folder: str) -> set[str]:
    """Lists the objects below a folder of Quire's store, with the bucket's name in front."""
    found = bucket_at(address).get_file_info(pyarrow.fs.FileSelector(f"{PREFIX}/{folder}", allow_not_found=True, recursive=True))
    return {info.path for info in found if info.is_file}


def upload(folder: pathlib.Path, address: str, prefix: str) -> None:
    bucket = bucket_at(address)
    for file in filter(pathlib.Path.is_file, folder.rglob("*")):
        with bucket.open_output_stream(f"{prefix}/{file.relative_to(folder)}", compression=None) as stream:
            stream.write(file.read_bytes())


def publish(connection: Connection) -> None:
    """The level of a released version's log rises some seconds after the start."""
    statement = "ALTER DATABASE quire SET quire.iceberg = on"
    not_yet = (psycopg.errors.ObjectNotInPrerequisiteState,)
    wait_until("the level rises", lambda: connection.execute(statement), LEVEL_SECONDS_MAX, 1, not_yet)


def secured(args: argparse.Namespace, *flags: str, storage_port: int = 0) -> tuple[Dev, pathlib.Path]:
    """Returns a server that is not started yet, and its certificate."""
    certificate, key = harness.certificate(args.work / "quire", "IP:127.0.0.1")
    password, data = args.work / "password", args.work / "data"
    password.write_text(PASSWORD)
    secrets = ["--tls-cert", certificate, "--tls-key", key, "--admin-password-file", password]
    return Dev(args.quire, data, args.logs / "quire.log", *secrets, *flags, storage_port=storage_port), certificate


@contextlib.contextmanager
def started(lake: Lake) -> Iterator[Lake]:
    with lake.quire:
        with lake.connect() as connection:
            publish(connection)
        yield lake


@contextlib.contextmanager
def serving(args: argparse.Namespace, *flags: str, released: pathlib.Path | None = None) -> Iterator[Lake]:
    """`released` is an archive of a data directory to begin with."""
    quire, certificate = secured(args, "--object-store", f"s3://{PREFIX}", *flags, storage_port=RELEASED_STORAGE_PORT if released else 0)
    with s3.Server(args.work / "s3", args.logs / "s3.log") as store:
        address = store.address
        quire.env |= s3.environment(address)
        if released:
            with tarfile.open(released) as archive:
                archive.extractall(args.work / "data")
            upload(args.work / "data/objects", address, PREFIX)
        with started(Lake(quire, certificate, address)) as lake:
            yield lake
