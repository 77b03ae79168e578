"""Random transactions, small and large, on tables with each kind of key. PostgreSQL 18 applies them and logs each row that does not fit."""

import argparse
import random
from collections import Counter

import psycopg
from harness import require

from .stage import publisher
from .subscribers import CONFLICTS, NOT_COPIED

COLUMNS = "id int NOT NULL, u int, n int"
TABLES = {
    "keyed": f"({COLUMNS}, PRIMARY KEY (id), UNIQUE (u))",
    "computed": f"({COLUMNS}, PRIMARY KEY (id)); CREATE UNIQUE INDEX ON computed ((u + 1))",
    "partial": f"({COLUMNS}, PRIMARY KEY (id)); CREATE UNIQUE INDEX ON partial (u) WHERE n % 2 = 0",
    "whole": f"({COLUMNS}, PRIMARY KEY (id), UNIQUE (u)); ALTER TABLE whole REPLICA IDENTITY FULL",
    "referenced": f"({COLUMNS}, PRIMARY KEY (id)); CREATE TABLE referencing (id int PRIMARY KEY REFERENCES referenced)",
    "parted": f"""({COLUMNS}, PRIMARY KEY (id)) PARTITION BY HASH (id);
        CREATE TABLE parted_0 PARTITION OF parted FOR VALUES WITH (MODULUS 2, REMAINDER 0);
        CREATE TABLE parted_1 PARTITION OF parted FOR VALUES WITH (MODULUS 2, REMAINDER 1)""",
}
# {t} is a table. The ids from {a} to {b} are those of the statement, and {k} is a small number.
STATEMENTS = [
    *["INSERT INTO {t} SELECT i, i, {k} FROM generate_series({a}, {b}) i ON CONFLICT DO NOTHING"] * 3,
    "INSERT INTO {t} SELECT i, NULL, {k} FROM generate_series({a}, {b}) i ON CONFLICT (id) DO UPDATE SET n = {t}.n + 1",
    "UPDATE {t} SET n = n + {k} WHERE id BETWEEN {a} AND {b}",
    "UPDATE {t} SET u = {a} + {b} - u WHERE u BETWEEN {a} AND {b}",
    "UPDATE {t} SET id = {a} + {b} - id WHERE id BETWEEN {a} AND {b}",
    "UPDATE {t} SET id = -id, u = -u WHERE id = {a}",
    "DELETE FROM {t} WHERE id BETWEEN {a} AND {b} AND id % 3 <> {k} % 3",
    "DO $$ BEGIN FOR i IN 1..100 * {k} LOOP UPDATE {t} SET n = n + 1 WHERE id = {a}; END LOOP; END $$",
    """MERGE INTO {t} USING generate_series({a}, {b}) s(i) ON id = i WHEN MATCHED AND n % 2 = 0 THEN DELETE
        WHEN MATCHED THEN UPDATE SET n = n + 1 WHEN NOT MATCHED THEN INSERT VALUES (i, NULL, {k})""",
]
RARE_STATEMENTS = ["TRUNCATE {t} CASCADE", "TRUNCATE parted_1", "ALTER TABLE {t} ALTER n TYPE int USING n + 0", "CLUSTER {t} USING {t}_pkey"]
# Most statements change a few rows. Some change more than a writer keeps among its live rows, and some more than the log carries.
SPANS = [0] * 10 + [5] * 10 + [600] * 3 + [20_000]
TRANSACTIONS = 300


def statement(rng: random.Random, table: str) -> str:
    first = rng.randrange(1, 12)
    pattern = rng.choice(RARE_STATEMENTS if rng.random() < 0.04 else STATEMENTS)
    return pattern.format(t=table, a=first, b=first + rng.choice(SPANS), k=rng.randrange(1, 5))


def transaction(connection: psycopg.Connection, rng: random.Random, outcomes: Counter[str]) -> None:
    """Each statement has a savepoint, to which it rolls back if it breaks a key, and sometimes for no reason."""
    tables = rng.sample(sorted(TABLES), 2)
    with connection.transaction():
        for _ in range(rng.choice([1, 1, 2, 4, 8])):
            try:
                with connection.transaction(force_rollback=rng.random() < 0.1):
                    connection.execute(statement(rng, rng.choice(tables)))
                outcomes["done"] += 1
            except (psycopg.errors.UniqueViolation, psycopg.errors.FeatureNotSupported):
                outcomes["refused"] += 1


def shuffled(args: argparse.Namespace) -> str:
    rng, outcomes = random.Random(args.seed), Counter[str]()
    with publisher(args) as stage:
        target = stage.postgres("subscriber-18", 18)
        for database in (stage.source, target):
            database.run("CREATE TABLE mark (id bigint PRIMARY KEY);" + ";".join(f"CREATE TABLE {name} {rest}" for name, rest in TABLES.items()))
        stage.source.run("CREATE PUBLICATION p FOR ALL TABLES WITH (publish_via_partition_root)")
        target.run(f"CREATE SUBSCRIPTION s CONNECTION '{stage.source.url}' PUBLICATION p")
        stage.until("the subscriber has copied all tables", lambda: not target.values(NOT_COPIED))
        with stage.source.connect() as connection:
            for number in range(1, TRANSACTIONS + 1):
                transaction(connection, rng, outcomes)
                if number % (TRANSACTIONS // 6) == 0:
                    # A comparison needs a row in each table.
                    connection.execute(";".join(f"INSERT INTO {name} VALUES ({10**6 + number})" for name in TABLES))
                    stage.kill_senders()
                    stage.catch_up(target)
                    stage.require_equal({f"TABLE {name}": f"TABLE {name}" for name in TABLES}, {"PostgreSQL 18": target})
        log = (args.logs / "subscriber-18.log").read_text(errors="replace")
        require(not any(conflict in log for conflict in CONFLICTS), "PostgreSQL has met a conflict")
        require(outcomes["done"] > 2 * outcomes["refused"], f"most statements were refused: {outcomes}")
        stage.require_no_errors()
    return f"the tables are equal after {outcomes['done']} statements"
