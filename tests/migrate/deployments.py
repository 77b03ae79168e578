"""The source's schema changes, and the replica follows without anybody's help."""

import pathlib
import random
import time

from harness import Process, expect

from .stage import Stage

FIRST, *DEPLOYMENTS = (pathlib.Path(__file__).parent / "deployments.sql").read_text().split("\n\n")
ITEMS = "CREATE TABLE item (id int PRIMARY KEY, n int); INSERT INTO item SELECT n, n FROM generate_series(1, 200) n"
# Each version of the schema allows these writes. Half of the items are never written, so only a new copy can change them.
APPLICATION = """\\set id random(1, 100)
BEGIN;
UPDATE item SET n = n + 1 WHERE id = :id;
INSERT INTO event (month, item) VALUES (1, :id);
COMMIT;
"""
# The time within which the command has usually noticed a deployment and followed it.
KILL_SECONDS_MAX = 2


def begin(stage: Stage) -> tuple[Process, Process]:
    """Returns pgbench and the run that follows it."""
    stage.prepare_pgbench()
    stage.source.run(f"{ITEMS}; {FIRST}")
    return stage.start_pgbench(APPLICATION), stage.follow()


def end(stage: Stage, load: Process, run: Process) -> None:
    stage.stop_pgbench(load, run)
    stage.becomes_equal(run)
    counts = stage.target.values("SELECT count(*) FROM pgbench_history UNION ALL SELECT count(*) FROM event WHERE item > 0")
    expect("both scripts have run", all(counts), True)
    stage.finish()
    stage.expect_equal()
    for query in (
        "INSERT INTO invoice (person) VALUES (1) RETURNING invoice::text",
        "INSERT INTO person (id, name, age) VALUES (5, 'Ann', -2) RETURNING rank",
    ):
        expect(query, stage.target.values(query), stage.source.values(query))


def deployments(stage: Stage) -> None:
    """One run follows each deployment before the next one begins, while pgbench runs."""
    load, run = begin(stage)
    for sql in DEPLOYMENTS:
        stage.source.run(sql)
        stage.soon(run, stage.expect_same_schema)
        stage.catch_up(run)
    end(stage, load, run)


def killed_deployments(stage: Stage) -> None:
    """The command is killed at seeded moments after most deployments, and the next one meets a run that is just starting."""
    load, run = begin(stage)
    rng, kills = random.Random(stage.args.seed), 0
    for sql in DEPLOYMENTS:
        stage.source.run(sql)
        if rng.random() < 0.75:
            time.sleep(rng.uniform(0, KILL_SECONDS_MAX))
            run.kill()
            kills += 1
            run = stage.migrate()
    end(stage, load, run)
    print(f"killed_deployments: {kills} kills during {len(DEPLOYMENTS)} deployments")


def missed_deployments(stage: Stage) -> None:
    """All deployments happen while the command does not run, so its stream begins with rows of tables as they no longer are."""
    load, run = begin(stage)
    run.kill()
    for sql in DEPLOYMENTS:
        stage.source.run(sql)
        time.sleep(0.1)
    end(stage, load, stage.follow())


def rewrites(stage: Stage) -> None:
    """A rewritten table is noticed although nobody writes to it afterwards, and although its columns look the same."""
    stage.source.run(f"{ITEMS}; CREATE TABLE untouched AS TABLE item")
    double = "ALTER TABLE item ALTER n TYPE int USING n * 2"
    run = stage.follow()
    stage.source.run(double)
    stage.becomes_equal(run)
    expect("copies of the other table", run.said().count("copied public.untouched"), 1)
    run.kill()
    stage.source.run(double)
    run = stage.follow()
    stage.becomes_equal(run)
    run.kill()
    stage.source.run(double)
    stage.finish()
    stage.expect_equal()
