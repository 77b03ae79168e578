"""Transactions a second with many clients: pgbench's own scripts, sysbench and TPC-C."""

import argparse
import re
import statistics
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from subprocess import DEVNULL, run
from urllib.parse import urlsplit

import pgbench as builtin
from cluster import Unfit
from contention.tpcc_tables import VIOLATIONS, Size, definitions

from .common import Figure, connect, settle
from .tpcc_scripts import scripts

PGBENCH_SCALE = 10
SYSBENCH_ROWS = 1_000_000
TPCC_SIZE = Size(warehouses=4, items=100_000, customers=3000)
# A server that hangs fails the run.
OVERTIME_SECONDS_MAX = 600


def output(args: argparse.Namespace, *command: object) -> str:
    words, seconds = [str(word) for word in command], args.duration + OVERTIME_SECONDS_MAX
    done = run(words, check=False, stdin=DEVNULL, capture_output=True, text=True, timeout=seconds)
    if done.returncode:
        raise Unfit(f"status {done.returncode} from {' '.join(words)}\n{done.stdout[-1000:]}{done.stderr[-1000:]}")
    return done.stdout


def compared(args: argparse.Namespace, urls: Sequence[str], name: str, share: float, rate: Callable[[str], float]) -> Figure:
    with connect(urls[0]) as postgres, connect(urls[1]) as quire:
        settle(postgres, quire)
    rounds = [[rate(url) for url in urls] for _ in range(args.rounds)]
    theirs, ours = map(statistics.median, zip(*rounds, strict=True))
    return Figure(name, "tps", theirs, ours, share * theirs)


def pgbench(args: argparse.Namespace, urls: Sequence[str]) -> Iterator[Figure]:
    def rate(script: str, url: str) -> float:
        figures = systems[url].run(script, args.clients, args.duration)
        if figures["wrong"]:
            raise Unfit(f"{url}: the balances are wrong after {script}: {figures['wrong']}")
        return figures["tps"]

    systems = {url: builtin.System(url, url, builtin.programs()) for url in urls}
    for system in systems.values():
        system.init(PGBENCH_SCALE)
    for script in ("select-only", "simple-update", "tpcb-like"):
        yield compared(args, urls, f"pgbench {script}", 0.7, partial(rate, script))


def sysbench_command(url: str) -> list[str]:
    """Keys are uniform: sysbench's default distribution makes both servers wait for deadlocks most of the time."""
    at = urlsplit(url)
    server = [f"--pgsql-host={at.hostname}", f"--pgsql-port={at.port}", f"--pgsql-user={at.username}", f"--pgsql-db={at.path[1:]}"]
    return ["sysbench", "oltp_read_write", "--db-driver=pgsql", *server, f"--table-size={SYSBENCH_ROWS}", "--rand-type=uniform"]


def sysbench(args: argparse.Namespace, urls: Sequence[str]) -> Iterator[Figure]:
    def rate(url: str) -> float:
        text = output(args, *sysbench_command(url), f"--threads={args.clients}", f"--time={args.duration}", "run")
        return float(re.findall(r"transactions: +\d+ +\(([\d.]+) per sec", text)[0])

    for url in urls:
        output(args, *sysbench_command(url), "prepare")
    yield compared(args, urls, "sysbench oltp_read_write", 0.5, rate)
    with connect(urls[1]) as quire:
        counts = quire.execute("SELECT count(*), count(DISTINCT id) FROM sbtest1").fetchone()
    if counts != (SYSBENCH_ROWS, SYSBENCH_ROWS):
        raise Unfit(f"sysbench has left these numbers of rows and keys: {counts}")


def prepare_tpcc(args: argparse.Namespace, urls: Sequence[str], size: Size) -> list[object]:
    """Loads the tables, and gives the command of the clients without its URL."""
    command = [builtin.programs() / "pgbench", "-n", "-M", "prepared", "-c", args.clients, "-j", args.threads, "-T", args.duration]
    for number, (script, weight) in enumerate(scripts(size)):
        file = args.work / f"tpcc-{number}.sql"
        file.write_text(script)
        command += ["-f", f"{file}@{weight}"]
    for url in urls:
        with connect(url) as connection:
            for statement in definitions(size):
                connection.execute(statement)
    return command


def tpcc(args: argparse.Namespace, urls: Sequence[str]) -> Iterator[Figure]:
    command = prepare_tpcc(args, urls, TPCC_SIZE)
    yield compared(args, urls, "TPC-C", 0.5, lambda url: float(re.findall(r"tps = ([\d.]+)", output(args, *command, url))[0]))
    with connect(urls[1]) as quire:
        for condition, violations in VIOLATIONS.items():
            if quire.execute(f"SELECT count(*) FROM {violations}").fetchone() != (0,):
                raise Unfit(f"TPC-C's consistency condition {condition} is violated")
