"""A PostgreSQL and a Quire, new and empty for each suite, with a superuser called quire."""

import dataclasses
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from typing import Protocol

from harness.servers import Process, Unfit

# A server that starts on a busy machine.
READY_SECONDS_MAX = 60.0
POLL_SECONDS = 0.1
HOST = "127.0.0.1"
# Nobody else listens in the network of the tests. Behind a server's own port is room for its others, and for those of a second compute node.
FIRST_PORT, PORTS, SECOND_NODE = 15400, 10, 5
NAME = "quire"
# A disk: /tmp is memory on many machines.
SCRATCH = os.environ.get("TMPDIR", "/var/tmp")


class Failed(Exception):
    """Something that is not a test's fault: a server or an installation."""


@dataclass(frozen=True)
class Guard:
    """What a server asks for and shows, where it does: a password, and a certificate for localhost. Only one user may come."""

    password: str
    certificate: pathlib.Path
    key: pathlib.Path
    password_file: pathlib.Path
    rules: pathlib.Path

    @classmethod
    def make(cls, folder: pathlib.Path) -> "Guard":
        guard = cls("correct horse battery", folder / "server.crt", folder / "server.key", folder / "password", folder / "rules")
        guard.password_file.write_text(guard.password)
        guard.rules.write_text(f"host all {NAME} all scram-sha-256\n")
        kind = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-days", "2"]
        names = ["-subj", "/CN=localhost", "-addext", "subjectAltName=DNS:localhost"]
        files = ["-out", str(guard.certificate), "-keyout", str(guard.key)]
        subprocess.run(["openssl", "req", "-x509", *kind, *names, *files], check=True, capture_output=True)
        return guard


@dataclass(frozen=True)
class Server:
    """One that runs."""

    kind: str
    port: int
    guard: Guard | None = None
    # Of another compute node of the same database, if there is one.
    second_port: int | None = None
    database: str = NAME

    def url(self, scheme: str = "postgresql") -> str:
        return f"{scheme}://{NAME}@{HOST}:{self.port}/{self.database}"

    def environment(self) -> dict[str, str]:
        """What libpq and its kin read."""
        common = {"PGPORT": str(self.port), "PGUSER": NAME, "PGDATABASE": self.database}
        if self.guard is None:
            return {**common, "PGHOST": HOST, "PGSSLMODE": "disable"}
        # The certificate has the name.
        return {**common, "PGHOST": "localhost", "PGSSLROOTCERT": str(self.guard.certificate), "PGPASSWORD": self.guard.password}

    def run(self, *statements: str) -> None:
        """By psql, each in a transaction of its own."""
        commands = [word for statement in statements for word in ("-c", statement)]
        psql = ["psql", "-XAtq", "-v", "ON_ERROR_STOP=1", "-d", self.url(), *commands]
        environment = {**os.environ, "PGPASSWORD": self.guard.password if self.guard else ""}
        done = subprocess.run(psql, capture_output=True, text=True, check=False, env=environment)
        if done.returncode != 0:
            raise Failed(f"{self.kind}: {done.stderr.strip()}")


class Kind(Protocol):
    """A server that can be started."""

    name: str

    def start(self, work: pathlib.Path, port: int, log: pathlib.Path, guard: Guard | None) -> Process: ...

    def join(self, port: int, log: pathlib.Path) -> Process | None:
        """Another compute node beside the server at that port; None for a kind that has no such thing."""


class Postgres:
    """The server in the folder `programs`. Without one it is version 15, where Debian has it, or the one in PATH."""

    name = "postgres"

    def __init__(self, programs: pathlib.Path | None = None) -> None:
        paths: list[pathlib.Path | str | None] = [programs / "postgres"] if programs else ["/usr/lib/postgresql/15/bin/postgres", shutil.which("postgres")]
        found = next((path for path in paths if path and os.path.exists(path)), None)
        if found is None:
            raise Failed("there is no PostgreSQL 15: apt-get install postgresql-15")
        self.bin = pathlib.Path(found).parent

    def package_version(self) -> str | None:
        """Debian's, where it is from there."""
        shown = subprocess.run([str(self.bin / "postgres"), "--version"], check=True, capture_output=True, text=True).stdout
        found = re.search(r"\(Debian (\S+)\)", shown)
        return found[1] if found else None

    def start(self, work: pathlib.Path, port: int, log: pathlib.Path, guard: Guard | None) -> Process:
        # It refuses to run as root. setpriv becomes the program, so that our signals reach it.
        as_postgres: list[str] = []
        if os.geteuid() == 0:
            for path in [work, *work.iterdir()]:
                shutil.chown(path, "postgres", "postgres")
            as_postgres = ["setpriv", "--reuid=postgres", "--regid=postgres", "--init-groups"]
        data = work / "data"
        initdb = [*as_postgres, str(self.bin / "initdb"), "-D", str(data), "-U", NAME, "--locale=C.UTF-8", "--encoding=UTF8", "-N"]
        initdb += ["-A", "trust"] if guard is None else ["-A", "scram-sha-256", f"--pwfile={guard.password_file}"]
        with log.open("wb") as out:
            subprocess.run(initdb, check=True, stdout=out, stderr=out, cwd="/")
            database = [str(self.bin / "postgres"), "--single", "-D", str(data), "postgres"]
            subprocess.run([*as_postgres, *database], input=f"CREATE DATABASE {NAME}\n".encode(), check=True, stdout=out, stderr=out, cwd="/")
        settings = {"listen_addresses": HOST, "unix_socket_directories": "", "timezone": "UTC", "fsync": "off"}
        if guard is not None:
            settings |= {"ssl": "on", "ssl_cert_file": str(guard.certificate), "ssl_key_file": str(guard.key), "hba_file": str(guard.rules)}
        options = [word for name, value in settings.items() for word in ("-c", f"{name}={value}")]
        command = ["env", "-C", "/", *as_postgres, str(self.bin / "postgres"), "-D", str(data), "-p", str(port), *options]
        # At SIGTERM it would wait for its sessions.
        return Process(self.name, log, command, stop_signal=signal.SIGINT)

    def join(self, port: int, log: pathlib.Path) -> None:
        return None


class Quire:
    """One storage and one compute node, in one process. Each compute node gets the `flags`."""

    name = "quire"

    def __init__(self, program: pathlib.Path, *flags: str) -> None:
        self.program, self.flags = program, flags

    def start(self, work: pathlib.Path, port: int, log: pathlib.Path, guard: Guard | None) -> Process:
        listen = ["--listen", f"{HOST}:{port}", "--http", f"{HOST}:{port + 1}", "--storage-listen", f"{HOST}:{port + 2}"]
        command = [str(self.program), "dev", "--data-dir", str(work / "data"), "--storage-nodes", "1", *listen]
        if guard is not None:
            command += ["--tls-cert", str(guard.certificate), "--tls-key", str(guard.key), "--admin-password-file", str(guard.password_file), "--hba-file", str(guard.rules)]
        return self.process(log, command)

    def join(self, port: int, log: pathlib.Path) -> Process:
        own = port + SECOND_NODE
        command = [str(self.program), "compute", "--storage", f"{HOST}:{port + 2}", "--listen", f"{HOST}:{own}", "--http", f"{HOST}:{own + 1}"]
        return self.process(log, command)

    def process(self, log: pathlib.Path, command: list[str]) -> Process:
        return Process(self.name, log, [*command, *self.flags], {"QUIRE_LOG": os.environ.get("QUIRE_LOG", "warn")})


def started(server: Server, process: Process) -> Server:
    process.start()
    deadline = time.monotonic() + READY_SECONDS_MAX
    while True:
        try:
            if process.runs():
                server.run("SELECT 1")
                return server
        except Failed:
            pass
        if not process.runs() or time.monotonic() > deadline:
            raise Failed(f"{server.kind} did not start; its last words: {process.last_words()}")
        time.sleep(POLL_SECONDS)


def stop(process: Process) -> None:
    """What a suite found counts, however its server ends."""
    try:
        process.stop()
    except Unfit as error:
        print(error, file=sys.stderr)


@contextmanager
def running(
    kind: Kind, count: int, logs: pathlib.Path, is_guarded: bool, has_second_node: bool = False, database: str = NAME
) -> Iterator[Sequence[Server]]:
    """So many servers, each with a database, perhaps with a second compute node; their data goes at the end."""
    with ExitStack() as stack:
        servers = []
        for number in range(count):
            work = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="quire-clients-", dir=SCRATCH, ignore_cleanup_errors=True)))
            port = FIRST_PORT + PORTS * number
            log = logs / f"{kind.name}-{number}.log"
            guard = Guard.make(work) if is_guarded else None
            process = kind.start(work, port, log, guard)
            stack.callback(stop, process)
            server = started(Server(kind.name, port, guard), process)
            # PostgreSQL keeps the parameter as a user's own, so both servers show the same role.
            server.run(f"ALTER ROLE {NAME} SET quire.strict_sql = on")
            if database != NAME:
                server.run(f"CREATE DATABASE {database}")
                server = dataclasses.replace(server, database=database)
            second_log = logs / f"{kind.name}-{number}-second.log"
            if has_second_node and (second := kind.join(port, second_log)):
                stack.callback(stop, second)
                started(Server(kind.name, port + SECOND_NODE, guard), second)
                server = dataclasses.replace(server, second_port=port + SECOND_NODE)
            servers.append(server)
        yield servers
