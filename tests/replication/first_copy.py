"""A copy in parallel ranges of `ctid` under one exported snapshot, followed by the stream, equals the source."""

import argparse
import contextlib
import itertools
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor

import pgoutput
import psycopg
from compatibility.servers import output
from harness import require

from .stage import Stage, differences, is_fault, publisher
from .writers import wait_for_pgbench

# The first column of each is its key. The other tables have no key, and only get new rows.
KEYED = ("pgbench_accounts", "pgbench_branches", "pgbench_tellers")
# The tables with their columns that are never NULL.
PUBLISHED = {
    "pgbench_accounts": "aid, bid, abalance",
    "pgbench_branches": "bid, bbalance",
    "pgbench_tellers": "tid, tbalance",
    "pgbench_history": "tid, bid, aid, delta, mtime",
    "noted": "xid, kind",
}
ACCOUNTS_PER_BRANCH = 100_000
RANGES = 8
COPIERS = 4
# So many of pgbench's transactions commit between two steps of the test.
COMMITS_BETWEEN = 10
BEGIN = "BEGIN ISOLATION LEVEL REPEATABLE READ"
NOTE = "INSERT INTO noted VALUES (txid_current(), %s)"
LAST = b"last"

Row = tuple[bytes, ...]


class Follower:
    """The rows of a follower. It fails on a change that does not fit them, so a transaction that it gets twice or never is noticed."""

    def __init__(self) -> None:
        self.keyed: dict[str, dict[bytes, Row]] = {table: {} for table in KEYED}
        self.rows: dict[str, Counter[Row]] = {table: Counter() for table in PUBLISHED if table not in KEYED}
        self.transactions: Counter[str] = Counter()

    def insert(self, table: str, row: Row) -> None:
        if table in KEYED:
            require(row[0] not in self.keyed[table], f"{table} gets the row {row} twice")
            self.keyed[table][row[0]] = row
        else:
            self.rows[table][row] += 1

    def update(self, table: str, row: Row) -> None:
        require(row[0] in self.keyed[table], f"{table} lacks the row {row} that the stream updates")
        self.keyed[table][row[0]] = row

    def lines(self, table: str) -> Counter[bytes]:
        return Counter(
            b"\t".join(row) + b"\n"
            for row in (self.keyed[table].values() if table in KEYED else self.rows[table].elements())
        )

    def follow(self, stage: Stage, slot: str, is_copied: Callable[[int], bool]) -> None:
        """Applies the slot's transactions that the copy lacks, up to the last one of the test."""
        tables: dict[bytes, str] = {}
        xid, skips, is_last = 0, False, False
        with contextlib.closing(pgoutput.messages(stage.source.url, slot, "p", stage.args.timeout)) as messages:
            for message in messages:
                kind, relation = message[:1], message[1:5]
                if kind == b"B":
                    xid = int.from_bytes(message[17:21], "big")
                    skips = is_copied(xid)
                    self.transactions["skipped" if skips else "applied"] += 1
                elif kind == b"R":
                    tables[relation] = message[5:].split(b"\0")[1].decode()
                elif kind in (b"I", b"U"):
                    table, row = tables[relation], tuple(pgoutput.new_row(message))
                    if table == "noted":
                        require(
                            int(row[0]) % (1 << 32) == xid, f"txid_current() was {row[0]!r}, but the stream has {xid}"
                        )
                        is_last = row[1] == LAST
                    if not skips:
                        (self.insert if kind == b"I" else self.update)(table, row)
                elif kind == b"C" and is_last:
                    return


def node_urls(stage: Stage) -> list[str]:
    if not stage.cluster:
        return [stage.source.url]
    return [psycopg.conninfo.make_conninfo(url, dbname="shop") for url in stage.cluster.urls]


def copy_range(url: str, snapshot: str, table: str, part: int) -> list[Row]:
    """Copies one of a table's ranges of blocks. The last range ends at the table's size, as some tools have it."""
    with psycopg.connect(url, autocommit=True) as connection:
        connection.execute(f"{BEGIN}; SET TRANSACTION SNAPSHOT '{snapshot}'")
        # PostgreSQL's sizes grow with later writes, so all parts divide the table by its rows in the snapshot.
        ((size, last),) = connection.execute(f"SELECT pg_relation_size('{table}') / 8192, max(ctid)::text FROM {table}")
        step = int((last or "(0,0)")[1:].partition(",")[0]) // RANGES + 1
        end = size if part == RANGES - 1 else (part + 1) * step
        query = f"SELECT {PUBLISHED[table]} FROM {table} WHERE ctid >= '({part * step},0)' AND ctid < '({end},0)'"
        with connection.cursor().copy(f"COPY ({query}) TO STDOUT") as lines:
            return [tuple(bytes(line)[:-1].split(b"\t")) for line in lines]


def copy(stage: Stage, snapshot: str) -> Follower:
    follower, urls = Follower(), itertools.cycle(node_urls(stage))
    with ThreadPoolExecutor(COPIERS) as threads:
        parts = [
            (table, threads.submit(copy_range, next(urls), snapshot, table, part))
            for table in PUBLISHED
            for part in range(RANGES)
        ]
        for table, part in parts:
            for row in part.result():
                follower.insert(table, row)
    return follower


def contains(snapshot: str) -> Callable[[int], bool]:
    """Returns the test whether a transaction had committed in the text of a `pg_snapshot`."""
    xmin, xmax, running = snapshot.split(":")
    # The stream has only the low 32 bits, and no id wraps around during the test.
    epoch = int(xmax) >> 32 << 32
    return lambda xid: epoch + xid < int(xmin) or epoch + xid < int(xmax) and str(epoch + xid) not in running.split(",")


def wait_for_commits(stage: Stage) -> None:
    count = "SELECT count(*) FROM pgbench_history"
    wanted = stage.source.values(count)[0] + COMMITS_BETWEEN
    stage.until("pgbench commits", lambda: stage.source.values(count)[0] >= wanted)


def note_ids(url: str, stopped: threading.Event) -> None:
    """Commits transactions that ask for their id and then stay open for a moment."""
    with psycopg.connect(url, autocommit=True) as connection:
        while not stopped.is_set():
            try:
                with connection.transaction():
                    connection.execute(NOTE, ["brief"])
                    time.sleep(0.02)
            except psycopg.Error as error:
                if not is_fault(error):
                    raise


@contextlib.contextmanager
def load(stage: Stage) -> Iterator[None]:
    """Runs pgbench, and on each node a writer that asks for its ids. Nothing writes once this has ended."""
    run = stage.start(
        "pgbench", stage.bin / "pgbench", "-n", "-c", 2, "-T", 86400, "-R", stage.args.rate, stage.source.url
    )
    stopped = threading.Event()
    with ThreadPoolExecutor() as threads:
        writers = [threads.submit(note_ids, url, stopped) for url in node_urls(stage)]
        try:
            yield
        finally:
            stopped.set()
        for writer in writers:
            writer.result()
    require(run.runs(), "pgbench has ended early")
    run.stop()
    wait_for_pgbench(stage)


def copy_at_slot(stage: Stage, slot: str) -> Follower:
    with contextlib.closing(psycopg.connect(stage.source.url, autocommit=True, replication="database")) as connection:
        ((_, _, snapshot, _),) = connection.execute(f"CREATE_REPLICATION_SLOT {slot} LOGICAL pgoutput EXPORT_SNAPSHOT")
        wait_for_commits(stage)
        return copy(stage, snapshot)


def copy_later(stage: Stage) -> tuple[Follower, str]:
    """Copies at a new snapshot, across which a transaction with an id stays open on each node. Also returns the snapshot's ids."""
    with contextlib.ExitStack() as connections:
        writers = [connections.enter_context(psycopg.connect(url, autocommit=True)) for url in node_urls(stage)]
        for writer in writers:
            writer.execute("BEGIN")
            writer.execute(NOTE, ["across"])
        wait_for_commits(stage)
        exporter = connections.enter_context(stage.source.connect())
        exporter.execute(BEGIN)
        ((snapshot, ids),) = exporter.execute("SELECT pg_export_snapshot(), pg_current_snapshot()::text")
        require(len(ids.split(":")[2].split(",")) >= len(writers), f"the snapshot {ids} lacks the open transactions")
        for writer in writers:
            writer.execute("COMMIT")
        wait_for_commits(stage)
        with psycopg.connect(node_urls(stage)[-1], autocommit=True) as importer:
            importer.execute(f"{BEGIN}; SET TRANSACTION SNAPSHOT '{snapshot}'")
            ((imported,),) = importer.execute("SELECT pg_current_snapshot()::text")
            require(imported == ids, f"the exporter has the snapshot {ids}, and an importer {imported}")
        return copy(stage, snapshot), ids


def first_copy(args: argparse.Namespace) -> str:
    with publisher(args) as stage:
        source = stage.source
        output(stage.bin / "pgbench", "-iq", "-I", "tGp", "-s", max(args.copied // ACCOUNTS_PER_BRANCH, 1), source.url)
        source.run("CREATE TABLE noted (xid bigint, kind text)")
        source.run(
            "CREATE PUBLICATION p FOR TABLE "
            + ", ".join(f"{table} ({columns})" for table, columns in PUBLISHED.items())
        )
        source.run("SELECT pg_create_logical_replication_slot('by_ids', 'pgoutput')")
        with load(stage):
            wait_for_commits(stage)
            at_slot = copy_at_slot(stage, "at_slot")
            by_ids, ids = copy_later(stage)
            wait_for_commits(stage)
        with source.connect() as connection:
            connection.execute(NOTE, [LAST.decode()])
        at_slot.follow(stage, "at_slot", lambda _: False)
        by_ids.follow(stage, "by_ids", contains(ids))

        lines: list[str] = []
        count = 0
        for table, columns in PUBLISHED.items():
            with (
                psycopg.connect(source.url) as connection,
                connection.cursor().copy(f"COPY {table} ({columns}) TO STDOUT") as copied,
            ):
                wanted = Counter(map(bytes, copied))
            count += wanted.total()
            lines += differences(f"{table}, from the slot's snapshot", wanted, at_slot.lines(table))
            lines += differences(f"{table}, by the ids {ids}", wanted, by_ids.lines(table))
        require(not lines, "\n".join(lines))
        skipped, applied = by_ids.transactions["skipped"], by_ids.transactions["applied"]
        require(
            min(skipped, applied) >= COMMITS_BETWEEN,
            f"the snapshot {ids} does not divide the stream: {by_ids.transactions}",
        )
        stage.require_no_errors()
    return (
        f"two copies of {count} rows equal the source; the ids have left out {skipped} transactions and taken {applied}"
    )
