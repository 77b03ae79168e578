"""Each change arrives exactly once, although the command is killed or loses its servers."""

import contextlib
import os
import random
import signal
import time
from collections.abc import Iterator

from harness import POLL_SECONDS, Process, expect

from .stage import LARGE, OTHER_SESSIONS, SLOTS, Database, Stage

DOCUMENTS = """
    CREATE TABLE document (id int PRIMARY KEY, version int, body text);
    INSERT INTO document SELECT n, 0, large(n) FROM generate_series(1, 50) n
"""
# The large value stays unchanged, and half of the updates change the key.
EDIT = """\\set id random(1, 50)
\\set sign 2 * random(0, 1) - 1
UPDATE document SET version = version + 1, id = id * (:sign) WHERE abs(id) = :id;
"""
# The first runs are killed within so many seconds after they have said this.
EARLY_KILLS = [("", 0.3), ("created the schema", 0.05), ("copied public.document", 0.3)]
# PostgreSQL needs a checkpoint, and the command a moment to notice that the source is gone.
STOP_SECONDS_MAX = 10
# The command notices a smart shutdown only when it next tries to connect.
PROBE_SECONDS = 5


def kills(stage: Stage) -> None:
    """pgbench runs throughout. Its history has no key, so a change that came twice would show."""
    args, rng = stage.args, random.Random(stage.args.seed)
    stage.prepare_pgbench()
    stage.source.run(LARGE + DOCUMENTS)
    load = stage.start_pgbench(EDIT)
    said = ""
    for number in range(args.kills):
        text, seconds = EARLY_KILLS[number] if number < len(EARLY_KILLS) else ("following changes", args.pause)
        run = stage.migrate()
        # An earlier run may have done that step already.
        says_or_follows(run, text)
        time.sleep(rng.uniform(0, seconds))
        run.kill()
        said += run.said()
    run = stage.follow()
    stage.stop_pgbench(load, run)
    stage.catch_up(run)
    stage.expect_equal()
    expect("the history was copied once", (said + run.said()).count("copied public.pgbench_history") <= 1, True)
    counts = stage.target.values("SELECT count(*) FROM pgbench_history UNION ALL SELECT sum(version) FROM document")
    expect("both scripts have run", all(counts), True)
    stage.finish()
    print(f"kills: {args.kills} kills during {sum(counts)} transactions")


def says_or_follows(run: Process, text: str) -> None:
    run.until(text, lambda: text in run.said() or "following changes" in run.said())


@contextlib.contextmanager
def holding(database: Database, statement: str) -> Iterator[None]:
    with database.connect() as connection, connection.transaction():
        connection.execute(statement)
        yield


def reaches_lock(run: Process, database: Database) -> None:
    run.until("a lock", lambda: database.values(f"SELECT 1 FROM {OTHER_SESSIONS} AND wait_event_type = 'Lock'"))


def kill_at_lock(run: Process, database: Database) -> None:
    reaches_lock(run, database)
    run.kill()


def steps(stage: Stage) -> None:
    """A lock holds the command within each of its steps, and it is killed there."""
    source, target = stage.source, stage.target
    write = "INSERT INTO a VALUES (1); INSERT INTO b VALUES (1)"
    source.run(f"CREATE TABLE a (n int); CREATE TABLE b (n int); {write}")
    lock = "SELECT pg_advisory_xact_lock(1);"
    (pg_dump := stage.args.work / "locking_pg_dump").touch(0o700)
    pg_dump.write_text(f'#!/bin/sh\n"{stage.postgres.bin}/pg_dump" "$@" && echo "{lock}"\n')
    with holding(target, lock):  # within the transaction of the schema
        kill_at_lock(stage.start(stage.args.quire, "migrate", source.url, target.url, "--pg-dump", pg_dump), target)
    stage.expect_nothing_left()
    for database, statement in [
        (source, "LOCK b"),  # pg_dump
        (source, "LOCK b IN SHARE MODE"),  # between the publication of two tables
        (source, write),  # the creation of the slot
        (target, "LOCK b IN SHARE MODE"),  # between the copies of two tables
        (source, write),  # the snapshot for the second table
        (target, "LOCK quire_migrate.tables IN SHARE MODE"),  # after the rows of a copy, before its commit
    ]:
        with holding(database, statement):
            kill_at_lock(stage.migrate(), database)
        source.run(write)
    run = stage.follow()
    expect("which tables are copied", ["copied public.a" in run.said(), "copied public.b" in run.said()], [False, True])
    stage.catch_up(run)
    with holding(target, "LOCK b IN SHARE MODE"):  # within a transaction of changes
        source.run(write)
        kill_at_lock(run, target)
    expect("a transaction arrives whole", target.contents("a"), target.contents("b"))
    stage.catch_up(run := stage.follow())
    stage.expect_equal()
    run.kill()
    with holding(target, "LOCK quire_migrate.statements IN ACCESS SHARE MODE"):  # the cleanup, after the slot is dropped
        kill_at_lock(stage.migrate("--finish"), target)
        target.run(f"SELECT pg_terminate_backend(pid) FROM {OTHER_SESSIONS} AND wait_event_type = 'Lock'")
    expect("slots", source.values(f"SELECT slot_name FROM {SLOTS}"), [])
    stage.finish()
    stage.expect_equal()


def connections(stage: Stage) -> None:
    """One run outlives the end of its sessions and a restart of each server. A second run is refused."""
    write = "INSERT INTO log SELECT generate_series(1, 100)"
    stage.source.run("CREATE TABLE log (n int)")
    run = stage.follow()
    stage.migrate().ends(1, "another quire migrate is running")
    for database in (stage.source, stage.target):
        stage.source.run(write)
        database.run(f"SELECT pg_terminate_backend(pid) FROM {OTHER_SESSIONS}")
        stage.source.run(write)
        stage.catch_up(run)
    for server in (stage.postgres, stage.quire):
        stage.source.run(write)
        server.restart()
        stage.source.run(write)
        stage.catch_up(run)
    stage.expect_equal()
    stage.finish()
    run.ends(0, "trying again", "takes over")


def stops_in_time(server: Process, mode: signal.Signals) -> bool:
    os.kill(server.pid, mode)
    end = time.monotonic() + STOP_SECONDS_MAX + (PROBE_SECONDS if mode == signal.SIGTERM else 0)
    while server.runs() and time.monotonic() < end:
        time.sleep(POLL_SECONDS)
    return not server.runs()


def shutdown(stage: Stage) -> None:
    """The source stops while the command waits for a lock in Quire and cannot confirm the changes that it has received."""
    source, postgres = stage.source, stage.postgres
    source.run("CREATE TABLE log (n int, t text)")
    run = stage.follow()
    # The second transaction is more than the sockets hold, so that the source is still sending when it is stopped. SIGINT is
    # a fast shutdown, and SIGTERM a smart one, which waits for all sessions.
    for rows, mode in [(1, signal.SIGINT), (50_000, signal.SIGINT), (1, signal.SIGTERM)]:
        with holding(stage.target, "LOCK log IN SHARE MODE"):
            source.run("INSERT INTO log VALUES (0)")
            reaches_lock(run, stage.target)
            source.run(f"INSERT INTO log SELECT n, repeat(md5(n::text), 16) FROM generate_series(1, {rows}) n")
            source.run("CHECKPOINT")
            is_down = stops_in_time(postgres, mode)
        postgres.restart()
        expect(f"the source is down {STOP_SECONDS_MAX} s after {mode.name}", is_down, True)
        stage.catch_up(run)
        stage.expect_equal()
    stage.finish()
