"""Quire over an S3 server, with a certificate and a password."""

import argparse
import contextlib
import pathlib
import subprocess
import tarfile
import time
from collections.abc import Iterator
from dataclasses import dataclass

import psycopg
import pyarrow.fs
import s3
from cluster import Dev, free_ports, running
from contention.load import Connection

PASSWORD = "a-password-of-tests"
# Released data has its storage nodes' addresses in the log.
RELEASED_STORAGE = "127.0.0.1:27101"
LEVEL_SECONDS_MAX = 30
PREFIX = "quire/data"


@dataclass
class Lake:
    url: str
    catalog: str
    certificate: pathlib.Path
    s3_address: str

    def connect(self) -> Connection:
        return psycopg.connect(self.url, autocommit=True, options="-c timezone=UTC")


def upload(folder: pathlib.Path, address: str) -> None:
    key, secret, region = s3.SECRETS.values()
    bucket = pyarrow.fs.S3FileSystem(access_key=key, secret_key=secret, region=region, endpoint_override=address)
    for file in filter(pathlib.Path.is_file, folder.rglob("*")):
        with bucket.open_output_stream(f"{PREFIX}/{file.relative_to(folder)}", compression=None) as stream:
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
def serving(args: argparse.Namespace, released: pathlib.Path | None = None) -> Iterator[Lake]:
    """`released` is an archive of a data directory to begin with."""
    certificate, key, password, data = (args.work / name for name in ("server.crt", "server.key", "password", "data"))
    request = "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=quire -addext subjectAltName=IP:127.0.0.1"
    subprocess.run([*request.split(), "-keyout", key, "-out", certificate], check=True, capture_output=True)
    password.write_text(PASSWORD)
    port = free_ports(1)
    address, bucket = f"http://127.0.0.1:{port}", s3.server(port, args.work / "s3", args.logs / "s3.log")
    flags = ["--tls-cert", certificate, "--tls-key", key, "--admin-password-file", password]
    quire = Dev(args.quire, data, args.logs / "quire.log", "--object-store", f"s3://{PREFIX}", *flags)
    quire.process.env |= s3.environment(address)
    with running(bucket, quire):
        bucket.start()
        bucket.wait_for(address, any_answer=True)
        if released:
            with tarfile.open(released) as archive:
                archive.extractall(data)
            upload(data / "objects", address)
            quire.process.command[quire.process.command.index(quire.storage)] = RELEASED_STORAGE
        quire.start()
        url, catalog = f"postgres://quire:{PASSWORD}@{quire.address}/quire", f"https://{quire.http}/iceberg/quire"
        lake = Lake(url, catalog, certificate, address)
        with lake.connect() as connection:
            publish(connection)
        yield lake
