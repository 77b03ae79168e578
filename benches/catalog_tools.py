"""Large statements that tools send about definitions, by the processor time of a compute node and of PostgreSQL's backend."""

import argparse
import statistics
import time
from collections.abc import Callable
from dataclasses import dataclass

import psycopg
from harness import CACHE, Cluster, Failed, Postgres, Shelf, output
from oltp.common import Figure, connect, prepare

PACKAGES = ["asyncpg==0.32.0", "schemainspect==3.1.1663587362"]
SCHEMA = """
    CREATE TYPE mood AS ENUM ('sad', 'happy');
    CREATE TABLE people (id serial PRIMARY KEY, name text, mood mood);
    CREATE TABLE pets (id bigint PRIMARY KEY, owner integer REFERENCES people, weight numeric DEFAULT 1)
"""
# schemainspect removes these comment marks for PostgreSQL 15.
MARKS = ("-- SKIP_INTERNAL", "-- 11_AND_LATER", "-- 12_ONLY")
# A query takes milliseconds, and the script a good part of a second.
QUERY_REPEATS, SCRIPT_REPEATS = 21, 5


@dataclass(frozen=True)
class Statement:
    name: str
    # Sends the statement, and gives the number of its rows.
    run: Callable[[psycopg.Connection], int]
    repeats: int = QUERY_REPEATS
    # These run around it, and are not counted.
    before: str = "SELECT"
    after: str = "SELECT"


@dataclass(frozen=True)
class Server:
    url: str
    # The process that does the work of a connection.
    pid: Callable[[psycopg.Connection], int]


def simple(text: str) -> Callable[[psycopg.Connection], int]:
    return lambda session: max(session.execute(text.encode()).rowcount, 0)


def introspection(text: str) -> Callable[[psycopg.Connection], int]:
    """As asyncpg sends it: prepared without a name, and then executed for a binary result."""

    def run(session: psycopg.Connection) -> int:
        oid = session.pgconn.exec_(b"SELECT ARRAY['mood'::regtype::oid]").get_value(0, 0)
        prepare(session, b"", text)
        result = session.pgconn.exec_prepared(b"", [oid], result_format=1)
        if result.error_message:
            raise Failed(result.error_message.decode())
        return result.ntuples

    return run


def statements() -> list[Statement]:
    """Takes the texts from the tools' packages."""
    shelf = Shelf(CACHE)
    python = shelf.python("catalog-tools", PACKAGES)
    [folder] = python.parent.parent.glob("lib/*/site-packages/schemainspect/pg/sql")

    def of_migra(name: str) -> str:
        text = (folder / f"{name}.sql").read_text()
        for mark in MARKS:
            text = text.replace(mark, "")
        return text

    of_asyncpg = output(python, "-c", "from asyncpg import introspection; print(introspection.INTRO_LOOKUP_TYPES)")
    of_pgtap = (
        shelf.debian_files(["postgresql-15-pgtap"]) / "usr/share/postgresql/15/extension/pgtap--1.2.0.sql"
    ).read_text()
    return [
        Statement("asyncpg's query for an enum type", introspection(of_asyncpg)),
        Statement("migra's relations", simple(of_migra("relations"))),
        Statement("migra's dependencies", simple(of_migra("deps"))),
        Statement(
            "pgTAP's script",
            simple(of_pgtap),
            SCRIPT_REPEATS,
            "CREATE SCHEMA tap; SET search_path = tap",
            "DROP SCHEMA tap CASCADE",
        ),
    ]


def processor_ms(pid: int) -> float:
    """Reads the clock that `clock_getcpuclockid` names on Linux. It counts all threads, also those that have ended."""
    return time.clock_gettime((~pid << 3) | 2) * 1000


def run_once(server: Server, session: psycopg.Connection, statement: Statement) -> tuple[float, int]:
    session.execute(statement.before.encode())
    pid = server.pid(session)
    started = processor_ms(pid)
    rows = statement.run(session)
    ms = processor_ms(pid) - started
    session.execute(statement.after.encode())
    return ms, rows


def medians(servers: list[Server], statement: Statement, reconnects: bool) -> list[float]:
    """Runs a statement on the servers in turn."""
    sessions = [connect(server.url) for server in servers]
    rounds = []
    for _ in range(statement.repeats):
        times, rows = zip(
            *(run_once(server, session, statement) for server, session in zip(servers, sessions, strict=True)),
            strict=True,
        )
        if len(set(rows)) > 1:
            raise Failed(f"{statement.name} gives {rows} rows")
        rounds.append(times)
        if reconnects:
            for session in sessions:
                session.close()
            sessions = [connect(server.url) for server in servers]
    for session in sessions:
        session.close()
    return [statistics.median(times) for times in zip(*rounds, strict=True)]


def compared(args: argparse.Namespace, ratio_max: float) -> list[Figure]:
    measured, figures = statements(), []
    work = args.work / "tools"
    work.mkdir()
    args.work.chmod(0o711)
    quire = Cluster(args.quire, work, args.logs, storage_nodes=1)
    # Compiling asyncpg's query would take PostgreSQL far longer than running it, so asyncpg turns that off.
    postgres = Postgres(work, args.logs, "postgres-tools", {"jit": "off"})
    with quire, postgres:
        servers = [
            Server(postgres.url, lambda session: session.info.backend_pid),
            Server(quire.url, lambda _: quire.compute.pid),
        ]
        for server in servers:
            with connect(server.url) as session:
                session.execute(SCHEMA)
        print("| Median of processor time | PostgreSQL | Quire | Ratio | Bar |\n|---|---:|---:|---:|---|", flush=True)
        for statement in measured:
            for reconnects in (False, True):
                theirs, ours = medians(servers, statement, reconnects)
                name = f"{statement.name}, {'in a new connection' if reconnects else 'again'}"
                figures.append(Figure(name, "ms", theirs, ours, ratio_max * theirs))
                print(figures[-1], flush=True)
    print(flush=True)
    return figures
