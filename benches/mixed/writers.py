"""Clients that change, place and cancel orders at a steady rate. They are pgbench's, since clients in Python would take the queries' processors."""

import argparse
import contextlib
import os
import pathlib
import signal
import statistics
import time
from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from harness import Failed, Process, postgres_programs
from tpch.summary import Record

# An order's price as TPC-H's generator calculates it from the lines. Every transaction keeps it true.
PRICE = "sum(trunc(trunc(l_extendedprice * (1 - l_discount), 2) * (1 + l_tax), 2))"
# Of a hundred transactions. Each changes one order and all its lines, and the tables keep their size.
WEIGHTS = {"change": 80, "place": 10, "cancel": 10}
# The mean of the generated orders.
LINES = 4
# pgbench needs a duration to heed SIGALRM, which ends its run early and in good order.
SECONDS_MAX = 86_400

# Any generated order, of those that belong to this client: no two clients meet at a row. The arithmetic is that of `order_key`.
PICK = """\\set i 1 + random(0, :orders / :clients - 1) * :clients + :client_id
\\set key :i / 8 * 32 + :i % 8
"""
REPRICE = f"""SELECT coalesce({PRICE}, 0) AS price FROM lineitem WHERE l_orderkey = :key \\gset
UPDATE orders SET o_totalprice = :price WHERE o_orderkey = :key;
"""
CHANGE = f"""{PICK}\\set discount random(0, 10)
BEGIN;
UPDATE lineitem SET l_discount = CAST(:discount AS integer) * 0.01 WHERE l_orderkey = :key;
{REPRICE}COMMIT;
"""
CANCEL = f"""{PICK}BEGIN;
DELETE FROM lineitem WHERE l_orderkey = :key;
DELETE FROM orders WHERE o_orderkey = :key;
COMMIT;
"""


def place() -> str:
    """A new order has a key above all others, a date in the generated range, and a part's first supplier (clause 4.2.3)."""

    def day(later: int) -> str:
        return f"DATE '1992-01-01' + CAST(:day AS integer) + {later}"

    numbers = range(1, LINES + 1)
    draws = "".join(
        f"\\set part{n} random(1, :parts)\n\\set supplier{n} :part{n} % :suppliers + 1\n"
        f"\\set quantity{n} random(1, 50)\n\\set price{n} :quantity{n} * random(900, 2000)\n"
        for n in numbers
    )
    lines = ", ".join(
        f"(:key, :part{n}, :supplier{n}, {n}, :quantity{n}, :price{n}, 0.05, 0.04, 'N', 'O', {day(25 * n)}, {day(60)}, {day(25 * n + 15)}, "
        "'NONE', 'MAIL', 'placed beside the queries')"
        for n in numbers
    )
    return f"""\\set placed :placed + 1
\\set key :last_key + :placed * :clients + :client_id
\\set customer random(0, :customers / 3 - 1) * 3 + random(1, 2)
\\set day random(0, 2405)
{draws}BEGIN;
INSERT INTO orders VALUES (:key, :customer, 'O', 0, {day(0)}, '3-MEDIUM', 'Clerk#000000001', 0, 'placed beside the queries');
INSERT INTO lineitem VALUES {lines};
{REPRICE}COMMIT;
"""


def generated_orders(scale: float) -> int:
    return round(1_500_000 * scale)


def order_key(ordinal: int) -> int:
    """The key of a generated order, counted from 1: TPC-H uses 8 keys of each 32."""
    return ordinal // 8 * 32 + ordinal % 8


def wanted_rate(args: argparse.Namespace) -> float:
    """Transactions a second."""
    return float(generated_orders(args.scale) * args.percent / 100 / 60)


@contextlib.contextmanager
def held(pgbench: int) -> Iterator[None]:
    """The clients stand still while the block runs. Then they get as much time again to catch up with their schedule."""
    start = time.monotonic()
    os.kill(pgbench, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(pgbench, signal.SIGCONT)
    time.sleep(time.monotonic() - start)


@contextlib.contextmanager
def writing(args: argparse.Namespace, url: str, last_key: int) -> Iterator[int]:
    """The clients write while the block runs, which gets pgbench's process id. Afterwards `logged` has their transactions."""
    sizes = {"parts": 200_000, "suppliers": 10_000, "customers": 150_000}
    variables = {name: round(rows * args.scale) for name, rows in sizes.items()}
    variables |= {"orders": generated_orders(args.scale), "clients": args.clients, "last_key": last_key, "placed": 0}
    command = [postgres_programs("pgbench") / "pgbench", "-n", "-M", "prepared", "-c", args.clients, "-T", SECONDS_MAX]
    command += [f"--rate={wanted_rate(args)}", "--log", f"--log-prefix={args.work / 'transactions'}"]
    command += [f"--define={name}={value}" for name, value in variables.items()]
    for name, script in {"change": CHANGE, "place": place(), "cancel": CANCEL}.items():
        path = args.work / f"{name}.sql"
        path.write_text(script)
        command.append(f"--file={path}@{WEIGHTS[name]}")
    pgbench = Process("pgbench", args.logs / "pgbench.log", [*command, url], stop_signal=signal.SIGALRM)
    with pgbench:
        child = pgbench.child
        yield pgbench.pid
    if child is None or child.returncode != 0:
        raise Failed(f"pgbench failed:\n{pgbench.last_words()}")


@dataclass(frozen=True)
class Transaction:
    kind: str
    ended_unix_seconds: float
    # Counted from the time at which the transaction was due, so it includes the wait for a client that is behind.
    latency_ms: float


def parsed(lines: Iterable[str]) -> Iterator[Transaction]:
    for line in lines:
        _client, _number, microseconds, script, seconds, fraction, *_ = line.split()
        if not microseconds.isdigit():
            raise Failed(f"a writer's transaction did not commit: {line}")
        yield Transaction(list(WEIGHTS)[int(script)], int(seconds) + int(fraction) / 1e6, int(microseconds) / 1e3)


def logged(work: pathlib.Path) -> list[Transaction]:
    return [one for path in work.glob("transactions.*") for one in parsed(path.read_text().splitlines())]


def achieved(transactions: list[Transaction], start: float, end: float, orders: int, present: float) -> Record:
    """What the writers did between two times. `present` is the share of the generated orders that exist: picking another changes no row."""
    within = [one for one in transactions if start <= one.ended_unix_seconds < end]
    if len(within) < 2:
        raise Failed(f"the writers committed {len(within)} transactions beside the queries")
    changed = sum(1 if one.kind == "place" else present for one in within)
    percentiles = statistics.quantiles((one.latency_ms for one in within), n=100, method="inclusive")
    return {
        "seconds": end - start,
        "transactions": {kind: sum(one.kind == kind for one in within) for kind in WEIGHTS},
        "per_second": len(within) / (end - start),
        "percent_per_minute": 100 * changed / orders * 60 / (end - start),
        "latency_ms": {"median": percentiles[49], "p99": percentiles[98], "max": max(one.latency_ms for one in within)},
    }
