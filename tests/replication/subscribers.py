"""PostgreSQL subscribes under load, and ends with the publisher's rows although senders and storage leaders are killed."""

import argparse
import random
import time

from compatibility.servers import require_version
from harness import require
from migrate.stage import Database

from .stage import Stage, publisher
from .writers import create_and_fill, create_tables, whole_tables, writing

PUBLICATIONS = """
    CREATE PUBLICATION plain FOR TABLES IN SCHEMA public;
    CREATE PUBLICATION by_root FOR TABLE shaped.by_root WITH (publish_via_partition_root);
    CREATE PUBLICATION narrow FOR TABLE shaped.filtered WHERE (n % 2 = 0), shaped.listed (id, shown)
"""
# The subscriber's table has no partitions, so only changes in the root's name can be applied.
WITHOUT_PARTITIONS = "DROP TABLE shaped.by_root; CREATE TABLE shaped.by_root (id int, side int, n int, PRIMARY KEY (id, side))"
SHAPED = {
    "SELECT * FROM shaped.by_root": "SELECT * FROM shaped.by_root",
    "SELECT * FROM shaped.filtered WHERE n % 2 = 0": "SELECT * FROM shaped.filtered",
    "SELECT id, NULL::text, shown FROM shaped.listed": "SELECT * FROM shaped.listed",
}
NOT_COPIED = "SELECT 1 FROM pg_subscription_rel WHERE srsubstate <> 'r'"
# What a subscriber logs for a change that does not fit its rows. Later changes could hide such a mistake from the comparison.
CONFLICTS = ("conflict detected", "duplicate key")


def subscriber(stage: Stage, version: int) -> Database:
    database = stage.postgres(f"subscriber-{version}", version)
    create_tables(stage, database)
    database.run(WITHOUT_PARTITIONS)
    return database


def follow(stage: Stage, binary_version: int, kills: int, failovers: int) -> str:
    args, rng = stage.args, random.Random(stage.args.seed)
    create_and_fill(stage)
    stage.source.run(PUBLICATIONS)
    targets = {version: subscriber(stage, version) for version in args.subscribers}
    faults = [stage.kill_sending_node if kill % 4 == 3 else stage.kill_senders for kill in range(kills)] + [stage.fail_over] * failovers
    rng.shuffle(faults)
    with writing(stage) as writers:
        for version, target in targets.items():
            connection = f"CONNECTION '{stage.source.url}' PUBLICATION plain, by_root, narrow"
            target.run(f"CREATE SUBSCRIPTION to_{version} {connection} WITH (binary = {version == binary_version})")
        stage.until("the subscribers have copied all tables", lambda: not any(target.values(NOT_COPIED) for target in targets.values()))
        writers.may_rewrite = True
        for fault in faults:
            time.sleep(rng.uniform(0, args.pause))
            fault()
        writers.wait_for_round()
    stage.catch_up(*targets.values())
    queries = {query: same for query, same in whole_tables(stage).items() if "shaped." not in query} | SHAPED
    count = stage.require_equal(queries, {f"PostgreSQL {version}": target for version, target in targets.items()})
    for version, target in targets.items():
        log = (args.logs / f"subscriber-{version}.log").read_text(errors="replace")
        require(not any(conflict in log for conflict in CONFLICTS), f"PostgreSQL {version} has met a conflict")
        target.run(f"DROP SUBSCRIPTION to_{version}")
    stage.until("no slot is left", lambda: not stage.source.values("SELECT 1 FROM pg_replication_slots"))
    stage.require_no_errors()
    [transactions] = stage.source.values("SELECT count(*) FROM pgbench_history")
    load = f"{transactions} transactions of pgbench, {writers.committed['rounds']} rounds, {writers.committed['bulk load']} loads"
    return f"{count} rows are equal after {load}, {kills} kills of senders and {failovers} failovers"


def subscribers(args: argparse.Namespace) -> str:
    with publisher(args) as stage:
        return follow(stage, 18, args.kills, args.failovers)


def version_18(args: argparse.Namespace) -> str:
    """Subscribers send other queries and options to a publisher of version 18. There are fewer faults, and 15 gets the binary format."""
    with publisher(args) as stage:
        if stage.cluster:
            stage.source.run("ALTER DATABASE shop SET quire.postgres_version = 18")
            require_version(stage.source.url, 18)
        return follow(stage, 15, min(args.kills, 4), min(args.failovers, 1))
