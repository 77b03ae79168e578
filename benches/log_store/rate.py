"""The part `rate`: pgbench's simple update on the bucket, and on a PostgreSQL whose disk takes as long as a put."""

import argparse
import contextlib
import os
import pathlib
from collections.abc import Iterator

import pgbench
from harness import Failed, Postgres, Serve, output, require, since

from .bucket import far_bucket, serve, verdict

SCRIPT = "simple-update"
# With 400,000 accounts, 32 clients seldom meet at a row.
PGBENCH_SCALE = 4
CLIENTS = (1, 32)
# Beside PostgreSQL: the time of one client's transaction, and the rate of many clients.
TIME_RATIO_MAX = 1.3
RATE_RATIO_MIN = 0.7
PUTS = "quire_storage_log_put_seconds"


def strace(trace: pathlib.Path, delay_seconds: float) -> list[str]:
    """The filter lets other calls pass without a stop. With -D the traced program stays our child, and gets our signals."""
    inject = f"inject=fdatasync:delay_exit={round(delay_seconds * 1e6)}"
    return ["strace", "-D", "-f", "--seccomp-bpf", "-qq", "-o", str(trace), "-e", "signal=none", "-e", "trace=fdatasync", "-e", inject]


def require_strace(work: pathlib.Path) -> None:
    trace = work / "probe.strace"
    needs = "the part rate needs strace 5.3 or later (apt-get install strace) and the right to use ptrace"
    try:
        output(*strace(trace, 0.001), "sync", "--data", trace)
    except Failed as error:
        raise Failed(f"{needs}: {error}") from None
    require("DELAYED" in trace.read_text(), f"{needs}: a trial call of fdatasync was not delayed")


@contextlib.contextmanager
def slowed(postgres: Postgres, trace: pathlib.Path, delay_seconds: float) -> Iterator[None]:
    """Runs the stopped server with each fdatasync delayed."""
    plain = postgres.command
    postgres.command = [*strace(trace, delay_seconds), *plain]
    try:
        with postgres:
            yield
    finally:
        postgres.command = plain


def run_on_quire(node: Serve, bank: pgbench.System, clients: int, seconds: int) -> tuple[float, float]:
    """The rate, and the mean seconds of a put meanwhile."""
    before = node.metrics()
    tps = bank.rate(SCRIPT, clients, seconds)
    after = node.metrics()
    puts = since(before, after, f"{PUTS}_count")
    require(puts, f"{PUTS} has counted no put")
    return tps, (after.total(f"{PUTS}_sum") - before.total(f"{PUTS}_sum")) / puts


def comparison(clients: int, ours: float, theirs: float) -> str:
    if clients == 1:
        times = f"one client: Quire {1e3 / ours:.1f} ms, PostgreSQL {1e3 / theirs:.1f} ms"
        return f"{times}, ratio {theirs / ours:.2f}, bar at most {TIME_RATIO_MAX}: {verdict(theirs / ours <= TIME_RATIO_MAX)}"
    rates = f"{clients} clients: Quire {ours:.0f} a second, PostgreSQL {theirs:.0f}"
    return f"{rates}, ratio {ours / theirs:.2f}, bar at least {RATE_RATIO_MIN}: {verdict(ours / theirs >= RATE_RATIO_MIN)}"


def rate(args: argparse.Namespace) -> str:
    require_strace(args.work)
    os.environ["PGSSLMODE"] = "disable"
    with far_bucket(args) as store, serve(args, store, "serve") as node:
        bank = pgbench.bank("Quire", node.url, PGBENCH_SCALE)
        ours = {clients: run_on_quire(node, bank, clients, args.duration) for clients in CLIENTS}
    with Postgres(args.work, args.logs, settings={"shared_buffers": "1GB", "wal_sync_method": "fdatasync"}) as postgres:
        bank = pgbench.bank("PostgreSQL", postgres.url, PGBENCH_SCALE)
    lines = [f"{SCRIPT}, {args.duration} s a run"]
    for clients, (tps, put_seconds) in ours.items():
        with slowed(postgres, args.work / "postgres.strace", put_seconds):
            theirs = bank.rate(SCRIPT, clients, args.duration)
        lines.append(f"{comparison(clients, tps, theirs)}; a put takes {put_seconds * 1e3:.1f} ms")
    return "\n".join(lines)
