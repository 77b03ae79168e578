"""Targets for what `quire migrate` parses: URLs, the password file, the output of pg_dump, and the stream of changes.

Input may be refused. A finding is a panic, another exit status than 0 and 1, or no end.
"""

import pathlib
import random
import select
import socket
import socketserver
import struct
import subprocess
import threading
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress

from harness import Dev, Failed, Postgres, in_thread

from .mutation import mutated
from .standalone import Target, single_node
from .targets import Case
from .wire import ANSWER_SECONDS_MAX, HOST, Connection, message

URLS = [
    b"postgres://user:p%40ss@127.0.0.1:1/shop?sslmode=require&connect_timeout=5&options=-c%20a%3Db",
    b"postgresql://user@[::1]/shop?application_name=a&channel_binding=prefer",
    b"postgres:///shop?host=%2Fnowhere&port=1&user=user",
]
PASSFILE = b"# comment\nother:1:*:*:x\r\n\\:\\:1:*:shop:user:a\\:b\\\\\n*:*:*:*:last"
DUMP = b"""\\restrict key
-- Name: it's; Type: TABLE
CREATE TABLE public."a;""b" (t text DEFAULT 'it''s;');
ALTER TABLE ONLY public."a;""b" REPLICA IDENTITY FULL;
CREATE FUNCTION public.f(int) RETURNS int LANGUAGE sql AS $_$ SELECT $1; $_$;
CREATE FUNCTION public.g() RETURNS int LANGUAGE sql BEGIN ATOMIC SELECT CASE WHEN true THEN 1 END; END;
"""


def migrate(quire: pathlib.Path, work: pathlib.Path, *arguments: str | bytes) -> tuple[bytes, str | None]:
    """Runs the command until it ends or begins a retry. Gives its output and the finding."""
    command: list[str | bytes] = [str(quire), "migrate", *arguments]
    with subprocess.Popen(command, cwd=work, env={"HOME": str(work)}, stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as child:
        limit = threading.Timer(ANSWER_SECONDS_MAX, child.kill)
        limit.start()
        output = b""
        for line in child.stdout or ():
            output += line
            if line.endswith(b"trying again\n"):
                child.terminate()
        limit.cancel()
    is_fine = child.returncode in (0, 1) and b"panicked at" not in output
    return output, None if is_fine else f"exit status {child.returncode}: {output.decode(errors='replace')}"


def require(text: bytes, outcome: tuple[bytes, str | None]) -> None:
    if text not in outcome[0]:
        raise Failed(f"the unchanged sample does not lead to {text!r}: {outcome[0]!r}")


@contextmanager
def servers(quire: pathlib.Path, work: pathlib.Path, log: pathlib.Path) -> Iterator[tuple[Postgres, Dev]]:
    source = Postgres(work, log.parent, settings={"wal_level": "logical", "fsync": "off"})
    with source, single_node(quire, work, log) as target:
        yield source, target


@contextmanager
def connection_urls(quire: pathlib.Path, work: pathlib.Path, _log: pathlib.Path) -> Iterator[Case]:
    """The second URL is always invalid, so the command never connects to what the first one names."""
    (work / ".pgpass").touch(0o600)

    def run(rng: random.Random) -> tuple[bytes, str | None]:
        url = mutated(rng.choice(URLS), URLS, rng).replace(b"\0", b"%00").decode(errors="ignore").encode()
        (work / ".pgpass").write_bytes(passwords := mutated(PASSFILE, [PASSFILE], rng))
        return url + b"\n" + passwords, migrate(quire, work, "--", url, "invalid")[1]

    for sample in URLS:
        require(b"TO_URL", migrate(quire, work, sample, "invalid"))
    yield run


@contextmanager
def schema_dumps(quire: pathlib.Path, work: pathlib.Path, log: pathlib.Path) -> Iterator[Case]:
    (program := work / "pg_dump").touch(0o700)
    program.write_text("#!/bin/sh\nexec cat dump.sql\n")
    with servers(quire, work, log) as (source, target):

        def check(dump: bytes) -> tuple[bytes, str | None]:
            (work / "dump.sql").write_bytes(dump)
            return migrate(quire, work, source.url, target.url, "--check", "--pg-dump", str(program))

        def run(rng: random.Random) -> tuple[bytes, str | None]:
            dump = mutated(DUMP, [DUMP], rng)
            return dump, check(dump)[1]

        require(b"the migration can begin", check(DUMP))
        yield run


class Relay(socketserver.BaseRequestHandler):
    """Passes a connection on to PostgreSQL, but answers START_REPLICATION with `stream`."""

    port = 0
    stream = b""

    def handle(self) -> None:
        with suppress(OSError), socket.create_connection((HOST, self.port)) as server:
            peers = {self.request: server, server: self.request}
            while data := (ready := select.select(list(peers), [], [])[0][0]).recv(1 << 16):
                if b"START_REPLICATION" in data:
                    self.request.sendall(message(b"W", bytes(3)) + self.stream)
                    self.request.shutdown(socket.SHUT_WR)
                    while self.request.recv(1 << 16):
                        pass
                    return
                peers[ready].sendall(data)


def changes(oid: int) -> list[bytes]:
    """A transaction on the table `t (id int PRIMARY KEY, body text)`, and a keepalive."""
    table, position = struct.pack("!I", oid), struct.pack("!Q", 1 << 40)
    one, two = b"\0\2t\0\0\0\x011", b"\0\2t\0\0\0\x012"
    columns = b"\0\2\1id\0" + struct.pack("!ii", 23, -1) + b"\0body\0" + struct.pack("!ii", 25, -1)
    messages = [
        b"B" + position + bytes(12),
        b"R" + table + b"public\0t\0d" + columns,
        b"T\0\0\0\1\0" + table,
        b"I" + table + b"N" + one + b"t\0\0\0\4body",
        b"U" + table + b"K" + one + b"nN" + two + b"u",
        b"D" + table + b"K" + two + b"n",
        b"C\0" + position + position + bytes(8),
    ]
    return [b"w" + bytes(24) + body for body in messages] + [b"k" + position + bytes(9)]


@contextmanager
def replication_streams(quire: pathlib.Path, work: pathlib.Path, log: pathlib.Path) -> Iterator[Case]:
    with servers(quire, work, log) as (source, target), in_thread(socketserver.ThreadingTCPServer((HOST, 0), Relay)) as port:
        with closing(Connection(source.port, ANSWER_SECONDS_MAX, "postgres", "postgres")) as connection:
            [[oid]] = connection.run("CREATE TABLE t (id int PRIMARY KEY, body text); SELECT 't'::regclass::oid").rows
        samples, Relay.port = changes(int(oid or 0)), source.port
        end = message(b"E", b"SERROR\0CXX000\0Mthe sample ends\0\0")
        url = f"postgres://postgres@{HOST}:{port}/postgres"

        def framed(bodies: list[bytes]) -> bytes:
            return b"".join(message(b"d", body) for body in bodies) + end

        def follow(stream: bytes) -> tuple[bytes, str | None]:
            Relay.stream = stream
            return migrate(quire, work, url, target.url, "--pg-dump", str(source.bin / "pg_dump"))

        def run(rng: random.Random) -> tuple[bytes, str | None]:
            # Most changes of the whole stream break a message's length, and the parser would stop there.
            if rng.random() < 0.2:
                stream = mutated(framed(samples), samples, rng)
            else:
                stream = framed([mutated(body, samples, rng) if rng.random() < 0.2 else body for body in samples])
            return stream, follow(stream)[1]

        require(b"the sample ends", follow(framed(samples)))
        yield run


MIGRATE_TARGETS: dict[str, Target] = {
    "connection-urls": connection_urls,
    "schema-dumps": schema_dumps,
    "replication-streams": replication_streams,
}
