"""What logical replication costs writers, and how soon and how fast changes arrive, beside PostgreSQL: `make bench WHAT=replication`."""

import argparse
import contextlib
import os
import statistics
import time
from collections.abc import Iterator
from typing import Any

import harness
import pgbench
import pgoutput
import psycopg
from harness import Dev, Failed, Postgres, Process, running, wait_until
from pairs import alternately

# The bars: a publication's share of pgbench's rate, the 99th percentile of the delay, and two times as multiples of PostgreSQL's.
COST_MAX = 0.05
DELAY_MS_MAX = 250
LOAD_FACTOR_MAX = 1.5
BACKLOG_FACTOR_MAX = 3
SETTINGS = {"wal_level": "logical", "shared_buffers": "512MB", "max_wal_size": "4GB"}
SECONDS_MAX = 1800
# Fewer bytes than pgoutput needs for one loaded row and for one transaction of TPC-B. A shorter output is incomplete.
ROW_BYTES_MIN = 60
TRANSACTION_BYTES_MIN = 250


@contextlib.contextmanager
def published(system: pgbench.System) -> Iterator[None]:
    """A publication of all tables, and a slot that begins now."""
    system.psql("CREATE PUBLICATION p FOR ALL TABLES", "SELECT pg_create_logical_replication_slot('s', 'pgoutput')")
    yield
    wait_until("the slot is free", lambda: system.psql("SELECT active FROM pg_replication_slots") != ["t"])
    system.psql("SELECT pg_drop_replication_slot('s')", "DROP PUBLICATION p")


def tpcb(args: argparse.Namespace, system: pgbench.System, *flags: object) -> list[str]:
    return [str(word) for word in ("-n", "-M", "prepared", "-c", args.clients, *flags, system.url)]


def rate(args: argparse.Namespace, system: pgbench.System) -> float:
    printed = system.call("pgbench", *tpcb(args, system, "-T", args.duration), timeout=SECONDS_MAX)
    return pgbench.figure(printed, "tps")


def cost(args: argparse.Namespace, system: pgbench.System) -> dict[str, Any]:
    """Runs with and without a publication take turns at being first. Nothing reads the slot."""

    def rate_of(name: str) -> float:
        with published(system) if name == "with" else contextlib.nullcontext():
            return rate(args, system)

    rate(args, system)
    rates = alternately(args.repeats, ("with", "without"), rate_of)
    return {"transactions_per_second": rates, "cost": 1 - statistics.median(rates["with"]) / statistics.median(rates["without"])}


def delay(args: argparse.Namespace, system: pgbench.System) -> dict[str, float]:
    """Measures from the time in each Commit message to its arrival. Server and consumer have the same clock."""
    each = args.rate * args.duration // args.clients
    command = [system.programs / "pgbench", *tpcb(args, system, "-R", args.rate, "-t", each)]
    load, delays_ms = Process("pgbench", args.logs / f"pgbench-{system.name}.log", command), []
    with published(system), running(load):
        stream = pgoutput.messages(system.url, "s", "p", pgbench.OVERTIME_SECONDS_MAX)
        # The sender runs once this row has arrived.
        system.psql("INSERT INTO pgbench_history (delta) VALUES (0)")
        commits = (message for message in stream if message[:1] == b"C")
        next(commits)
        load.start()
        began = time.monotonic()
        # Several transactions may share a commit, so their rows of history are counted.
        waiting = 0
        for message in stream:
            waiting += message[:1] == b"I"
            if message[:1] == b"C":
                delays_ms += [1000 * (time.time() - pgoutput.commit_unix_seconds(message))] * waiting
                waiting = 0
                if len(delays_ms) >= each * args.clients:
                    break
        reached = len(delays_ms) / (time.monotonic() - began)
        stream.close()
    return {"delay_p50_ms": statistics.median(delays_ms), "delay_p99_ms": statistics.quantiles(delays_ms, n=100)[98], "delay_rate": reached}


def receive(args: argparse.Namespace, system: pgbench.System, bytes_min: int) -> float:
    """Returns the seconds in which pg_recvlogical writes all that the slot has to a file."""
    [end], file = system.psql("SELECT pg_current_wal_lsn()"), args.work / "received"
    options = ["-o", "proto_version=1", "-o", "publication_names=p", "--fsync-interval=0", "--no-loop", f"--endpos={end}"]
    began = time.monotonic()
    system.call("pg_recvlogical", "-d", system.url, "--slot=s", "--start", f"--file={file}", *options, timeout=SECONDS_MAX)
    seconds, size = time.monotonic() - began, file.stat().st_size
    file.unlink()
    if size < bytes_min:
        raise Failed(f"{system.name} has sent {size} bytes instead of at least {bytes_min}")
    return seconds


def load_seconds(args: argparse.Namespace, system: pgbench.System) -> float:
    system.psql("CREATE TABLE loaded (id bigint PRIMARY KEY, amount int, note text)")
    with published(system):
        lines = "".join(f"{row}\t{row % 1000}\t{row * 2654435761:040x}\n" for row in range(args.rows))
        with psycopg.connect(system.url) as connection, connection.cursor().copy("COPY loaded FROM STDIN") as copy:
            copy.write(lines)
        return receive(args, system, args.rows * ROW_BYTES_MIN)


def backlog_seconds(args: argparse.Namespace, system: pgbench.System) -> float:
    each = args.transactions // args.clients
    with published(system):
        system.call("pgbench", *tpcb(args, system, "-t", each), timeout=SECONDS_MAX)
        return receive(args, system, each * args.clients * TRANSACTION_BYTES_MIN)


def figures(args: argparse.Namespace, name: str, server: Postgres | Dev) -> dict[str, Any]:
    with server:
        system = pgbench.bank(name, server.url, args.scale)
        found = cost(args, system) | delay(args, system)
        return found | {"load_seconds": load_seconds(args, system), "backlog_seconds": backlog_seconds(args, system)}


def show(args: argparse.Namespace, systems: dict[str, dict[str, Any]]) -> None:
    peer = systems["PostgreSQL"]
    # Each row has a title, a key, a format, and the bar as a figure and as a text.
    rows = [
        ("Cost of a publication for pgbench", "cost", ".1%", COST_MAX, f"{COST_MAX:.0%}"),
        (f"Transactions a second, of {args.rate} asked for", "delay_rate", ".0f", None, ""),
        ("Commit to arrival, median, ms", "delay_p50_ms", ".1f", None, ""),
        ("Commit to arrival, 99th percentile, ms", "delay_p99_ms", ".1f", DELAY_MS_MAX, f"{DELAY_MS_MAX} ms"),
        (f"Load of {args.rows:,} rows, s", "load_seconds", ".2f", LOAD_FACTOR_MAX * peer["load_seconds"], f"{LOAD_FACTOR_MAX} ×"),
        (f"Backlog of {args.transactions:,} transactions, s", "backlog_seconds", ".2f", BACKLOG_FACTOR_MAX * peer["backlog_seconds"],
         f"{BACKLOG_FACTOR_MAX} ×"),
    ]
    print(f"| | {' | '.join(systems)} | Bar |\n|---|{'---:|' * len(systems)}---|")
    for title, key, form, bar, text in rows:
        verdict = "" if bar is None or "Quire" not in systems else f": {'met' if systems['Quire'][key] <= bar else 'MISSED'}"
        print(f"| {title} | {' | '.join(format(system[key], form) for system in systems.values())} | {text}{verdict} |")


def measured(args: argparse.Namespace) -> dict[str, Any]:
    os.environ["PGSSLMODE"] = "disable"
    systems = {"PostgreSQL": figures(args, "PostgreSQL", Postgres(args.work, args.logs, settings=SETTINGS))}
    if args.on == "quire":
        systems["Quire"] = figures(args, "Quire", Dev(args.quire, args.work / "quire", args.logs / "dev.log"))
    show(args, systems)
    return harness.conditions("streaming.py", args) | {"figures": systems}


if __name__ == "__main__":
    parser = harness.parser("replication", __doc__)
    harness.option(parser, "on", "quire", choices=["quire", "postgres"], help="postgres measures the peer alone")
    harness.option(parser, "scale", 10, type=int, help="of pgbench")
    harness.option(parser, "clients", 8, type=int, help="of pgbench")
    harness.option(parser, "duration", 10, type=int, help="seconds of each run of pgbench")
    harness.option(parser, "repeats", 5, type=int, help="runs with a publication, and as many without")
    harness.option(parser, "rate", 500, type=int, help="transactions a second while the delay is measured")
    harness.option(parser, "rows", 1_000_000, type=int, help="of the load")
    harness.option(parser, "transactions", 100_000, type=int, help="of the backlog")
    args = parser.parse_args()
    harness.save(harness.conduct("replication", args, measured), args.out, "replication")
