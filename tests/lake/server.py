"""Quire over an S3 server or a directory, with a certificate and a password."""

import argparse
import contextlib
import pathlib
import subprocess
import tarfile
import time
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

import psycopg
import pyarrow.fs
from contention.load import Connection
from harness import s3
from harness.servers import Dev, free_ports, running

PASSWORD = "a-password-of-tests"
# Released data has its storage nodes' addresses in the log.
RELEASED_STORAGE = "127.0.0.1:27101"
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
    for _ in range(LEVEL_SECONDS_MAX):
        try:
            connection.execute(statement)
            return
        except psycopg.errors.ObjectNotInPrerequisiteState:
            time.sleep(1)
    connection.execute(statement)


@contextlib.contextmanager
def s3_server(args: argparse.Namespace, *flags: str, environment: Mapping[str, str] | None = None) -> Iterator[str]:
    """Yields the address of an S3 server that keeps its files in the folder s3 of `args.work`."""
    port = free_ports(1)
    address, server = f"http://127.0.0.1:{port}", s3.server(port, args.work / "s3", args.logs / "s3.log")
    server.command += flags
    server.env |= environment or {}
    with running(server):
        server.start()
        server.wait_for(address, any_answer=True)
        yield address


def secured(args: argparse.Namespace, *flags: str) -> tuple[Dev, pathlib.Path]:
    """Returns a server that is not started yet, and its certificate."""
    certificate, key, password, data = (args.work / name for name in ("server.crt", "server.key", "password", "data"))
    request = "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=quire -addext subjectAltName=IP:127.0.0.1"
    subprocess.run([*request.split(), "-keyout", key, "-out", certificate], check=True, capture_output=True)
    password.write_text(PASSWORD)
    secrets = ["--tls-cert", certificate, "--tls-key", key, "--admin-password-file", password]
    return Dev(args.quire, data, args.logs / "quire.log", *secrets, *flags), certificate


@contextlib.contextmanager
def started(lake: Lake) -> Iterator[Lake]:
    with running(lake.quire):
        lake.quire.start()
        with lake.connect() as connection:
            publish(connection)
        yield lake


@contextlib.contextmanager
def serving(args: argparse.Namespace, *flags: str, released: pathlib.Path | None = None) -> Iterator[Lake]:
    """`released` is an archive of a data directory to begin with."""
    quire, certificate = secured(args, "--object-store", f"s3://{PREFIX}", *flags)
    with s3_server(args) as address:
        quire.process.env |= s3.environment(address)
        if released:
            with tarfile.open(released) as archive:
                archive.extractall(args.work / "data")
            upload(args.work / "data/objects", address, PREFIX)
            quire.process.command[quire.process.command.index(quire.storage)] = RELEASED_STORAGE
        with started(Lake(quire, certificate, address)) as lake:
            yield lake
