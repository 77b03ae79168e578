"""The part `cliffs`: many tables, partitions and locks, and wide rows. Each has a new cluster, so that none pays for what another leaves."""

import argparse
import contextlib
import datetime
import math
import random
import shutil
import statistics
import time
from collections.abc import Iterator

import psycopg
from harness import Failed, milliseconds
from storage.figures import Figure, ratio
from tpch.systems import Quire

from .runs import MIB, Run, first_line, measure, rss_figure
from .stage import limited_cluster, session

# A key, and a text that hardly compresses.
COLUMNS = "id bigint PRIMARY KEY, pad text"
ROWS = "SELECT n, md5('a' || n) || md5('b' || n) || md5('c' || n) || md5('d' || n) FROM generate_series(1::bigint, {}) AS s (n)"
ROW_BYTES = 8 + 4 * 32

PARTITION_ROWS = 50
FIRST_DAY = datetime.date(2020, 1, 1)
BY_KEY = {
    "SELECT": "SELECT n FROM {table} WHERE day = {day} AND id = {id}",
    "UPDATE": "UPDATE {table} SET n = n + 1 WHERE day = {day} AND id = {id}",
}
BY_KEY_RATIO_MAX = 2

# So many locks are compared, at the start and at the end.
TIMED_LOCKS = 5000
# They should cost the same; this leaves room for a machine's noise.
LOCK_RATIO_MAX = 1.5

WIDE_ROW_BYTES = 1_000_000


def run_figures(args: argparse.Namespace, what: str, run: Run) -> Iterator[Figure]:
    yield Figure(f"{what}: {run.error or 'seconds'}", run.seconds, at_most=args.timeout)
    yield rss_figure(args, what, run.rss_mib)


def check_answer(args: argparse.Namespace, what: str, found: object, expected: object) -> None:
    if str(found) != str(expected):
        args.wrong_answers.append(f"{what}: {found} instead of {expected}")


def many_tables(args: argparse.Namespace, quire: Quire) -> Iterator[Figure]:
    tables = [f"t{number}" for number in range(args.tables)]
    rows = args.transaction_mib * MIB // ROW_BYTES // args.tables
    quire.timed(*(f"CREATE TABLE {table} ({COLUMNS})" for table in tables))
    # The statements of one text are one transaction.
    run = measure(quire, "; ".join(f"INSERT INTO {table} {ROWS.format(rows)}" for table in tables))
    yield from run_figures(args, f"a transaction of {args.transaction_mib} MiB over {args.tables} tables", run)
    counts = {int(quire.one(f"SELECT count(pad) FROM {table}")) for table in tables}
    check_answer(args, "rows of each of many tables", counts, {0 if run.error else rows})


def hash_partitions(args: argparse.Namespace, quire: Quire) -> Iterator[Figure]:
    rows = args.transaction_mib * MIB // ROW_BYTES
    quire.timed(f"CREATE TABLE hashed ({COLUMNS}) PARTITION BY HASH (id)")
    for number in range(args.tables):
        quire.timed(f"CREATE TABLE hashed_{number} PARTITION OF hashed FOR VALUES WITH (MODULUS {args.tables}, REMAINDER {number})")
    run = measure(quire, f"INSERT INTO hashed {ROWS.format(rows)}")
    yield from run_figures(args, f"an INSERT of {args.transaction_mib} MiB into {args.tables} partitions", run)
    check_answer(args, "rows of hash partitions", quire.one("SELECT count(pad) FROM hashed"), 0 if run.error else rows)


def day_of(partition: int) -> datetime.date:
    return FIRST_DAY + datetime.timedelta(days=partition)


def create_days(quire: Quire, partitions: int) -> None:
    """The same rows in `plain` and in `daily`."""
    columns = "day date, id int, n int, PRIMARY KEY (day, id)"
    quire.timed(f"CREATE TABLE plain ({columns})", f"CREATE TABLE daily ({columns}) PARTITION BY RANGE (day)")
    for number in range(partitions):
        quire.timed(f"CREATE TABLE daily_{number} PARTITION OF daily FOR VALUES FROM ('{day_of(number)}') TO ('{day_of(number + 1)}')")
    rows = f"SELECT DATE '{FIRST_DAY}' + g / {PARTITION_ROWS}, g, 0 FROM generate_series(0, {partitions * PARTITION_ROWS - 1}) AS s (g)"
    quire.timed(f"INSERT INTO plain {rows}", f"INSERT INTO daily {rows}")


def by_key_ms(quire: Quire, form: str, table: str, key: int, is_prepared: bool) -> float:
    day = day_of(key // PARTITION_ROWS)
    sql = form.format(table=table, day="%s", id="%s::int") if is_prepared else form.format(table=table, day=f"'{day}'", id=key)
    began = time.perf_counter()
    cursor = quire.connection.execute(sql, [day, key] if is_prepared else None, prepare=is_prepared)
    elapsed_ms = (time.perf_counter() - began) * 1e3
    if cursor.rowcount != 1:
        raise Failed(f"{sql} finds {cursor.rowcount} rows with the key {key}")
    return elapsed_ms


def many_partitions(args: argparse.Namespace, quire: Quire) -> Iterator[Figure]:
    create_days(quire, args.partitions)
    dice = random.Random(1)
    partitions = [dice.randrange(args.partitions) for _ in range(args.lookups)]
    for verb, form in BY_KEY.items():
        for is_prepared in (True, False):
            # The same partitions twice, with other rows. The second time counts.
            keys = [partition * PARTITION_ROWS + dice.randrange(PARTITION_ROWS) for partition in partitions * 2]
            turns = [[by_key_ms(quire, form, table, key, is_prepared) for table in ("daily", "plain")] for key in keys]
            daily, plain = map(statistics.median, zip(*turns[len(partitions) :], strict=True))
            what = f"{verb} by key among {args.partitions:,} partitions, {'prepared' if is_prepared else 'not prepared'}"
            yield Figure(f"{what}: median ms", daily)
            yield Figure(f"{what}: over a plain table", ratio(daily, plain), at_most=BY_KEY_RATIO_MAX)
    run = measure(quire, "SELECT id FROM daily ORDER BY day DESC, id DESC LIMIT 10")
    yield from run_figures(args, f"the last ten rows of {args.partitions:,} partitions", run)
    if not run.error:
        check_answer(args, "the last row of many partitions", run.rows[0][0], args.partitions * PARTITION_ROWS - 1)


def many_locks(args: argparse.Namespace, quire: Quire) -> Iterator[Figure]:
    def update(key: int) -> None:
        quire.connection.execute("UPDATE locked SET n = n + 1 WHERE id = %s::bigint", [key], prepare=True)

    quire.timed("CREATE TABLE locked (id bigint PRIMARY KEY, n int)", f"INSERT INTO locked SELECT g, 0 FROM generate_series(1, {args.locks}) g")
    quire.rest(args.timeout)
    quire.timed("BEGIN")
    deadline = time.monotonic() + args.timeout
    times: list[float] = []
    while len(times) < args.locks and time.monotonic() < deadline:
        times.append(milliseconds(update, len(times) + 1))
    count = min(TIMED_LOCKS, math.ceil(len(times) / 2))
    first = statistics.fmean(times[:count])
    last = statistics.fmean(times[-count:])
    yield Figure(f"rows updated one by one in a transaction, within {args.timeout} s", len(times), at_least=args.locks)
    yield Figure(f"mean ms of the first {count:,}", first)
    yield Figure(f"mean ms of the last {count:,}", last)
    yield Figure("the last over the first", ratio(last, first), at_most=LOCK_RATIO_MAX)
    run = measure(quire, "COMMIT")
    yield from run_figures(args, "their commit", run)
    check_answer(args, "rows updated one by one", quire.one("SELECT sum(n) FROM locked"), 0 if run.error else len(times))


def wide_rows(args: argparse.Namespace, quire: Quire) -> Iterator[Figure]:
    dice = random.Random(1)
    largest = ("", 0)
    quire.timed("CREATE TABLE wide (id int PRIMARY KEY, n int, doc text)")
    for key in range(args.wide_rows):
        doc = dice.randbytes(WIDE_ROW_BYTES // 2).hex()
        largest = max(largest, (doc, key))
        quire.connection.execute("INSERT INTO wide VALUES (%s, 1, %s)", [key, doc])
    quire.rest(args.timeout)
    run = measure(quire, f"SELECT * FROM wide ORDER BY doc OFFSET {args.wide_rows - 1}")
    yield from run_figures(args, f"a sort of {args.wide_rows} rows of 1 MB", run)
    if not run.error:
        check_answer(args, "the last of the sorted wide rows", [row[0] for row in run.rows], [str(largest[1])])
    run = measure(quire, "UPDATE wide SET n = 2")
    yield from run_figures(args, f"an UPDATE of {args.wide_rows} rows of 1 MB", run)
    check_answer(args, "the sum of updated wide rows", quire.one("SELECT sum(n) FROM wide"), args.wide_rows * (1 if run.error else 2))


CLIFFS = {cliff.__name__: cliff for cliff in (many_tables, hash_partitions, many_partitions, many_locks, wide_rows)}


def cliffs(args: argparse.Namespace) -> Iterator[Figure]:
    for name in [name for name in CLIFFS if name in (args.statements or CLIFFS)]:
        try:
            with limited_cluster(args, args.work / name) as cluster, contextlib.closing(session(args, cluster)) as quire:
                yield from CLIFFS[name](args, quire)
        except (Failed, psycopg.Error) as error:
            yield Figure(f"{name}: {first_line(error)}", math.nan, at_most=0)
        shutil.rmtree(args.work / name)
