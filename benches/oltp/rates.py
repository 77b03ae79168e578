"""Transactions a second: pgbench's own scripts, a web application, sysbench and TPC-C."""

import argparse
import re
import statistics
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from urllib.parse import urlsplit

import pgbench as builtin
from harness import Failed, output

from .common import FOLDER, Figure, connect, run_file, settle
from .tpcc_scripts import scripts
from .tpcc_tables import VIOLATIONS, Size, definitions

# Quire is to have these shares of PostgreSQL's rate. Reading with one client has no bar.
MANY_CLIENTS_SHARE = 0.9
ONE_WRITER_SHARE = 0.6
SYSBENCH_SHARE = TPCC_SHARE = 0.8

# The tables stay in memory, and a standby that lags during a load is not lost.
POSTGRES_SETTINGS = {"shared_buffers": "2GB", "wal_keep_size": "2GB", "max_wal_size": "2GB"}
PGBENCH_SCALE = 32
SYSBENCH_ROWS = 1_000_000
TPCC_SIZE = Size(warehouses=4, items=100_000, customers=3000)


def compared(args: argparse.Namespace, urls: Sequence[str], name: str, share: float | None, rate: Callable[[str], float]) -> Figure:
    with connect(urls[0]) as postgres, connect(urls[1]) as quire:
        settle(postgres, quire)
    rounds = [[rate(url) for url in urls] for _ in range(args.rounds)]
    theirs, ours = map(statistics.median, zip(*rounds, strict=True))
    return Figure(name, "tps", theirs, ours, None if share is None else share * theirs)


def with_one_and_many(
    args: argparse.Namespace, urls: Sequence[str], name: str, one_client_share: float | None, rate: Callable[[int, str], float]
) -> Iterator[Figure]:
    yield compared(args, urls, f"{name}, 1 client", one_client_share, partial(rate, 1))
    if args.clients > 1:
        yield compared(args, urls, f"{name}, {args.clients} clients", MANY_CLIENTS_SHARE, partial(rate, args.clients))


def pgbench_command(args: argparse.Namespace, clients: int) -> list[object]:
    return [builtin.programs() / "pgbench", "-n", "-M", "prepared", "-c", clients, "-j", min(clients, args.threads), "-T", args.duration]


def builtin_scripts(args: argparse.Namespace, urls: Sequence[str]) -> Iterator[Figure]:
    def rate(script: str, clients: int, url: str) -> float:
        return systems[url].rate(script, clients, args.duration)

    systems = {url: builtin.bank(url, url, PGBENCH_SCALE) for url in urls}
    for script, share in {"select-only": None, "simple-update": ONE_WRITER_SHARE, "tpcb-like": ONE_WRITER_SHARE}.items():
        yield from with_one_and_many(args, urls, f"pgbench {script}", share, partial(rate, script))


def check_posts(url: str, expected: int) -> None:
    miscounted = """SELECT count(*) FROM users u LEFT JOIN (SELECT user_id, count(*) AS posts FROM posts GROUP BY user_id) p ON p.user_id = u.id
        WHERE u.post_count <> coalesce(p.posts, 0)"""
    with connect(url) as connection:
        [(posts, users)] = connection.execute(f"SELECT (SELECT count(*) FROM posts), ({miscounted})").fetchall()
    if (posts, users) != (expected, 0):
        raise Failed(f"{url}: there are {posts} posts where {expected} were committed, and {users} users have a wrong counter")


def application(args: argparse.Namespace, urls: Sequence[str]) -> Iterator[Figure]:
    def rate(clients: int, url: str) -> float:
        # With one seed, both servers are asked for the same users.
        text = output(*pgbench_command(args, clients), "--random-seed=1", "-f", FOLDER / "application.pgbench", url)
        posts[url] += builtin.figure(text, "transactions")
        return builtin.figure(text, "tps")

    posts: dict[str, int] = {}
    for url in urls:
        with connect(url) as connection:
            run_file(connection, "application.sql")
            [(posts[url],)] = connection.execute("SELECT count(*) FROM posts").fetchall()
    yield from with_one_and_many(args, urls, "application", ONE_WRITER_SHARE, rate)
    for url in urls:
        check_posts(url, posts[url])


def pgbench(args: argparse.Namespace, urls: Sequence[str]) -> Iterator[Figure]:
    yield from builtin_scripts(args, urls)
    yield from application(args, urls)


def sysbench_command(url: str) -> list[str]:
    """Keys are uniform: sysbench's default distribution makes both servers wait for deadlocks most of the time."""
    at = urlsplit(url)
    server = [f"--pgsql-host={at.hostname}", f"--pgsql-port={at.port}", f"--pgsql-user={at.username}", f"--pgsql-db={at.path[1:]}"]
    return ["sysbench", "oltp_read_write", "--db-driver=pgsql", *server, f"--table-size={SYSBENCH_ROWS}", "--rand-type=uniform"]


def sysbench(args: argparse.Namespace, urls: Sequence[str]) -> Iterator[Figure]:
    def rate(url: str) -> float:
        text = output(*sysbench_command(url), f"--threads={args.clients}", f"--time={args.duration}", "run")
        return float(re.findall(r"transactions: +\d+ +\(([\d.]+) per sec", text)[0])

    for url in urls:
        output(*sysbench_command(url), "prepare")
    yield compared(args, urls, "sysbench oltp_read_write", SYSBENCH_SHARE, rate)
    with connect(urls[1]) as quire:
        counts = quire.execute("SELECT count(*), count(DISTINCT id) FROM sbtest1").fetchone()
    if counts != (SYSBENCH_ROWS, SYSBENCH_ROWS):
        raise Failed(f"sysbench has left these numbers of rows and keys: {counts}")


def prepare_tpcc(args: argparse.Namespace, urls: Sequence[str], size: Size) -> list[object]:
    """Loads the tables, and gives the command of the clients without its URL."""
    command = pgbench_command(args, args.clients)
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
    yield compared(args, urls, "TPC-C", TPCC_SHARE, lambda url: builtin.figure(output(*command, url), "tps"))
    with connect(urls[1]) as quire:
        for condition, violations in VIOLATIONS.items():
            if quire.execute(f"SELECT count(*) FROM {violations}").fetchone() != (0,):
                raise Failed(f"TPC-C's consistency condition {condition} is violated")
