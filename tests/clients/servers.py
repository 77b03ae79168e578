"""A PostgreSQL and a Quire, new and empty for each suite, with a superuser called quire."""

import dataclasses
import os
import pathlib
import shutil
import sys
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass

import harness
from harness import HOST, Compute, Dev, Failed, Node, Postgres, Process, free_ports, psql

NAME = "quire"
# Some faults do not show in the first database of a cluster, which is called quire.
DATABASE = "suite"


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
        files = harness.certificate(folder / "localhost", "DNS:localhost", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1")
        guard = cls("correct horse battery", *files, folder / "password", folder / "rules")
        guard.password_file.write_text(guard.password)
        guard.rules.write_text(f"host all {NAME} all scram-sha-256\n")
        return guard


@dataclass(frozen=True)
class Server:
    """One that runs."""

    port: int
    guard: Guard | None
    # Of another compute node of the same database, or the same as `port`.
    second_port: int
    # The port for SQL over HTTP and WebSocket. PostgreSQL has none: 0.
    sql_http_port: int
    database: str = NAME

    def url(self, scheme: str = "postgresql") -> str:
        return f"{scheme}://{NAME}@{HOST}:{self.port}/{self.database}"

    def environment(self) -> dict[str, str]:
        """What libpq and its kin read."""
        common = {"PGPORT": str(self.port), "PGUSER": NAME, "PGDATABASE": self.database}
        if self.sql_http_port:
            common["SQL_HTTP_PORT"] = str(self.sql_http_port)
        if self.guard is None:
            return {**common, "PGHOST": HOST, "PGSSLMODE": "disable"}
        # The certificate has the name.
        return {**common, "PGHOST": "localhost", "PGSSLROOTCERT": str(self.guard.certificate), "PGPASSWORD": self.guard.password}

    def run(self, *statements: str) -> None:
        """By psql, each in a transaction of its own."""
        psql(self.url(), *statements, env={"PGPASSWORD": self.guard.password if self.guard else ""})


@dataclass(frozen=True)
class OnPostgres:
    programs: pathlib.Path
    name = "postgres"

    def servers(
        self, work: pathlib.Path, log: pathlib.Path, guard: Guard | None, _has_second_node: bool, _sql_http_port: int
    ) -> Sequence[Postgres]:
        settings: dict[str, object] = {"timezone": "UTC", "fsync": "off"}
        initdb = ["--locale=C.UTF-8"]
        if guard is not None:
            settings |= {"ssl": "on", "ssl_cert_file": guard.certificate, "ssl_key_file": guard.key, "hba_file": guard.rules}
            initdb += ["--auth=scram-sha-256", f"--pwfile={guard.password_file}"]
            if os.geteuid() == 0:
                shutil.chown(guard.key, "postgres", "postgres")
        return [Postgres(work, log.parent, log.stem, settings, bin=self.programs, user=NAME, initdb=initdb)]


@dataclass(frozen=True)
class OnQuire:
    """One storage and one compute node in one process, and perhaps a second compute node."""

    program: pathlib.Path
    postgres_version: int
    name = "quire"

    def servers(
        self, work: pathlib.Path, log: pathlib.Path, guard: Guard | None, has_second_node: bool, sql_http_port: int
    ) -> Sequence[Node]:
        version = ["--postgres-version", self.postgres_version]
        secrets: list[object] = []
        if guard is not None:
            secrets += ["--tls-cert", guard.certificate, "--tls-key", guard.key]
            secrets += ["--admin-password-file", guard.password_file, "--hba-file", guard.rules]
        dev = Dev(self.program, work / "data", log, "--storage-nodes", 1, "--sql-http", f"{HOST}:{sql_http_port}", *version, *secrets)
        nodes = [dev, Compute(self.program, dev.storage, log.with_stem(f"{log.stem}-second"), *version)] if has_second_node else [dev]
        for node in nodes:
            node.env.setdefault("QUIRE_LOG", "warn")
        return nodes


Kind = OnPostgres | OnQuire


def stop(process: Process) -> None:
    """What a suite found counts, however its server ends."""
    try:
        process.stop()
    except Failed as error:
        print(error, file=sys.stderr)


@contextmanager
def running(kind: Kind, count: int, logs: pathlib.Path, is_guarded: bool, has_second_node: bool) -> Iterator[Sequence[Server]]:
    """So many servers, each with a database, perhaps with a second compute node; their data goes at the end."""
    with ExitStack() as stack:
        servers = []
        for number in range(count):
            work = stack.enter_context(harness.folder("clients"))
            guard = Guard.make(work) if is_guarded else None
            sql_http_port = free_ports(1) if isinstance(kind, OnQuire) else 0
            processes = kind.servers(work, logs / f"{kind.name}-{number}.log", guard, has_second_node, sql_http_port)
            for process in processes:
                stack.callback(stop, process)
                process.start()
            server = Server(processes[0].port, guard, processes[-1].port, sql_http_port)
            if isinstance(kind, OnPostgres):
                dataclasses.replace(server, database="postgres").run(f"CREATE DATABASE {NAME}")
            # PostgreSQL keeps the parameter as a user's own, so both servers show the same role.
            server.run(f"ALTER ROLE {NAME} SET quire.strict_sql = on", f"CREATE DATABASE {DATABASE}")
            servers.append(dataclasses.replace(server, database=DATABASE))
        yield servers
