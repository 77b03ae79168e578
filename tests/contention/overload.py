"""Large commits saturate storage. A small UPDATE has to stay quick, a lock has to stay held, and the leader has to stay in its term."""

import random
import statistics
import time

import psycopg
from harness import GAUGE_SECONDS, Connection, Failed, row, summary
from steady.level import MIB, Series
from tpch import memory

from .load import Clients, Load, Transaction, running_clients

WRITERS = 32
# A commit has 4 MB. Above 4 MiB its rows would be a bulk load, which bypasses the log.
ROWS, ROW_BYTES = 4000, 1000
# The most that gen_random_bytes gives. Writers cut their rows out of these at varying offsets, which takes little processor time.
NOISE_BYTES = 1024
KEYS = 1000
UPDATE_PAUSE_SECONDS = 0.02
UPDATE_P99_MS_MAX = 250.0
LOCK_PAUSE_SECONDS = 0.2
SAMPLE_SECONDS = 0.25
SAMPLES_SHOWN = 12
TERM = "quire_storage_term"
COMMITTED = "committed"


def counting_errors(transaction: Transaction) -> Transaction:
    """An error becomes the transaction's name, so that a run that fails still has its figures."""

    def counted(connection: Connection, draws: random.Random) -> str:
        try:
            return transaction(connection, draws)
        except psycopg.Error as error:
            if connection.closed:
                raise
            return f"{error.sqlstate} ({error.diag.message_primary})"

    return counted


def write(connection: Connection, draws: random.Random) -> str:
    offset = draws.randint(1, NOISE_BYTES - ROW_BYTES + 1)
    connection.execute(f"INSERT INTO bulky SELECT substring(bytes FROM {offset} FOR {ROW_BYTES}) FROM noise")
    return COMMITTED


def try_lock(connection: Connection, _: random.Random) -> str:
    time.sleep(LOCK_PAUSE_SECONDS)
    return "granted" if row(connection, "SELECT pg_try_advisory_xact_lock(1)")[0] else "refused"


class Updates:
    def __init__(self) -> None:
        self.times_ms: list[float] = []

    def update(self, connection: Connection, draws: random.Random) -> str:
        time.sleep(UPDATE_PAUSE_SECONDS)
        began = time.perf_counter()
        try:
            connection.execute("UPDATE small SET n = n + 1 WHERE id = %s", [draws.randint(1, KEYS)])
        finally:
            self.times_ms.append((time.perf_counter() - began) * 1e3)
        return COMMITTED

    def p99_ms(self) -> float:
        return sorted(self.times_ms)[len(self.times_ms) * 99 // 100]

    def __str__(self) -> str:
        p99 = f"99th percentile {self.p99_ms():.0f} ms (at most {UPDATE_P99_MS_MAX:.0f})"
        return f"median {statistics.median(self.times_ms):.0f} ms, {p99}, maximum {max(self.times_ms):.0f} ms"


def leader_memory(load: Load, pid: int, writers: Clients) -> Series:
    """Samples for as long as the part runs."""
    series, end = Series("the leader", []), time.monotonic() + load.seconds
    while time.monotonic() < end:
        writers.wait_seconds(SAMPLE_SECONDS)
        if (resident := memory.fields(pid).get("RssAnon")) is None:
            raise Failed("the leader has ended")
        series.samples.append(resident)
    return series


def release(holder: Connection) -> str:
    """What has become of the lock, as its session sees it."""
    try:
        return "held" if row(holder, "SELECT pg_advisory_unlock(1)")[0] else "lost"
    except psycopg.Error as error:
        return f"lost with {error.sqlstate} ({error.diag.message_primary})"


def overload(load: Load) -> str:
    load.execute(
        "CREATE EXTENSION IF NOT EXISTS pgcrypto",
        f"CREATE TABLE noise AS SELECT gen_random_bytes({NOISE_BYTES}) AS bytes FROM generate_series(1, {ROWS})",
        "CREATE TABLE bulky (bytes bytea)",
        "CREATE TABLE small (id int PRIMARY KEY, n int)",
        f"INSERT INTO small SELECT i, 0 FROM generate_series(1, {KEYS}) i",
    )
    time.sleep(GAUGE_SECONDS)
    term, leader = load.cluster.storage_metrics().largest(TERM), load.cluster.leader()
    count, updates = load.scaled(WRITERS, least=4), Updates()
    with load.connect(1) as holder:
        holder.execute("SELECT pg_advisory_lock(1)")
        began = time.monotonic()
        with (
            running_clients(load, counting_errors(write), count=count) as writers,
            running_clients(load, counting_errors(updates.update), count=1) as updater,
            running_clients(load, counting_errors(try_lock), count=1) as rival,
        ):
            series = leader_memory(load, leader.pid, writers)
        seconds, lock = time.monotonic() - began, release(holder)
    time.sleep(GAUGE_SECONDS)
    last_term = load.cluster.storage_metrics().largest(TERM)

    written, updated, tried = writers.total(), updater.total(), rival.total()
    shown = " ".join(f"{sample / MIB:.0f}" for sample in series.samples[:: max(1, len(series.samples) // SAMPLES_SHOWN)])
    peaks = ", ".join(f"{peak / MIB:.0f}" for peak in series.peaks())
    lines = [
        f"UPDATE by key: {updates}; {summary(updated)}",
        f"{count} writers: {written[COMMITTED] * ROWS * ROW_BYTES / 1e6 / seconds:.1f} MB/s; {summary(written)}",
        f"the advisory lock: {lock}; another session's tries: {summary(tried)}",
        f"Raft's term: {term:.0f} before, {last_term:.0f} after",
        f"the leader's memory in MiB: {shown}; peaks of each third: {peaks}: {series.verdict()}",
    ]
    faults = {
        "errors": set(written + updated) != {COMMITTED} or not set(tried) <= {"refused", "granted"},
        "a lost lock": lock != "held" or "granted" in tried,
        "an election": last_term != term,
        "a slow UPDATE": load.is_timed and updates.p99_ms() > UPDATE_P99_MS_MAX,
        "memory that grows": load.is_timed and series.verdict() != "level",
    }
    if found := [name for name, is_found in faults.items() if is_found]:
        raise Failed("\n".join([", ".join(found), *lines]))
    load.expect("SELECT (SELECT count(*) FROM bulky), sum(n) FROM small", written[COMMITTED] * ROWS, updated[COMMITTED])
    # Its compaction would slow the next parts down.
    load.execute("DROP TABLE bulky")
    return "\n".join(lines)
