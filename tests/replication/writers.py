"""pgbench, and beside it rounds of transactions that change rows in every other way."""

import contextlib
import pathlib
import threading
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import psycopg
from compatibility.servers import output
from harness import Connection, require
from migrate.stage import LARGE, TABLES, Database

from .stage import Stage, is_fault

HERE = pathlib.Path(__file__).parent
ROUND_PAUSE_SECONDS = 0.2
# The publisher loads a batch at most once in so many rounds, so that subscribers keep up on two processors.
ROUNDS_PER_LOAD = 3
# All rows with ids that 7 divides are NULL; this many cover each case of all_types.sql.
TYPED_ROWS = 200

FIRST_ROWS = f"""
    INSERT INTO rewritten SELECT n, 0 FROM generate_series(1, 500) n;
    INSERT INTO rewritten_changed SELECT n, 0 FROM generate_series(1, 500) n;
    INSERT INTO seat SELECT n, n FROM generate_series(1, 100) n;
    INSERT INTO renumbered SELECT n, 0 FROM generate_series(1, 100) n;
    INSERT INTO by_index SELECT 'c' || n, n FROM generate_series(1, 100) n;
    INSERT INTO document SELECT n, 0, large(n) FROM generate_series(1, 10) n;
    INSERT INTO by_leaf SELECT n, n % 2, 0 FROM generate_series(1, 100) n;
    INSERT INTO shaped.by_root SELECT n, n % 2, 0 FROM generate_series(1, 100) n;
    INSERT INTO shaped.filtered SELECT n, n FROM generate_series(1, 100) n;
    INSERT INTO shaped.listed SELECT n, 'secret', 0 FROM generate_series(1, 100) n;
    INSERT INTO all_types SELECT * FROM made WHERE id <= {TYPED_ROWS}
"""

# Each is one transaction, in which {n} is the round's number. None depends on another, since a fault may lose any of them.
CHANGES = {
    "rewrite": "ALTER TABLE rewritten ALTER n TYPE int USING n + 0",
    "update after a rewrite": "UPDATE rewritten SET n = n + 1 WHERE id % 10 = {n} % 10",
    "rewrite among changes": """
        UPDATE rewritten_changed SET n = n + 1 WHERE id % 10 = {n} % 10; DELETE FROM rewritten_changed WHERE id = {n} % 250;
        ALTER TABLE rewritten_changed ALTER n TYPE int USING n + 0; INSERT INTO rewritten_changed VALUES (1000 + {n}, 0)""",
    "swap in steps": """
        UPDATE seat SET place = -place WHERE place IN (1, 2 + {n} % 99);
        UPDATE seat SET place = 3 + {n} % 99 + place WHERE place < 0""",
    "one changed key": "UPDATE renumbered SET id = -id, n = n + 1 WHERE abs(id) = 1 + {n} % 100",
    "changed keys": "UPDATE renumbered SET id = -id, n = n + 1 WHERE abs(id) % 5 = {n} % 5",
    "identity by index": """
        UPDATE by_index SET n = n + 100 WHERE n % 4 = {n} % 4; UPDATE by_index SET code = code || 'x' WHERE n % 100 = {n} % 100""",
    "keyless inserts": "INSERT INTO keyless VALUES ({n}, 'twin'), ({n}, 'twin'), ({n}, NULL), (-{n}, 'single'), (NULL, 'r{n}')",
    "keyless update": "UPDATE keyless SET note = 'alone' WHERE n = -{n}",
    "keyless changes": "UPDATE keyless SET note = note || '!' WHERE n = {n}; DELETE FROM keyless WHERE n = {n} - 3 AND note IS NULL",
    "truncate": "INSERT INTO emptied VALUES (-{n}); TRUNCATE emptied; INSERT INTO emptied SELECT {n} * 10 + generate_series(0, 9)",
    "fleeting rows": """
        INSERT INTO fleeting VALUES ({n}, 0), (-{n}, 0); UPDATE fleeting SET n = 1 WHERE id = {n}; DELETE FROM fleeting WHERE id = -{n};
        SAVEPOINT undone; INSERT INTO fleeting VALUES (1000000 + {n}, 0); DELETE FROM fleeting WHERE id = {n}; ROLLBACK TO undone;
        DELETE FROM fleeting WHERE id = {n} - 1; INSERT INTO fleeting VALUES ({n} - 1, 2)""",
    "upsert": "INSERT INTO fleeting VALUES ({n} / 2, 0) ON CONFLICT (id) DO UPDATE SET n = fleeting.n + 10",
    "unchanged large value": "UPDATE document SET version = version + 1, id = -id WHERE abs(id) = 1 + {n} % 10",
    "cascade": """
        INSERT INTO parent VALUES ({n}); INSERT INTO child VALUES (2 * {n}, {n}), (2 * {n} + 1, {n});
        DELETE FROM parent WHERE id = {n} - 2 AND id % 2 = 0""",
    "partitions": """
        UPDATE by_leaf SET n = n + 1 WHERE id % 3 = {n} % 3; UPDATE by_leaf SET side = 1 - side WHERE id % 7 = {n} % 7""",
    "partitions by their root": """
        UPDATE shaped.by_root SET n = n + 1 WHERE id % 3 = {n} % 3; UPDATE shaped.by_root SET side = 1 - side WHERE id % 7 = {n} % 7""",
    "row filter": """
        UPDATE shaped.filtered SET n = n + id % 3 WHERE id % 5 = {n} % 5; INSERT INTO shaped.filtered VALUES (100 + {n}, {n});
        DELETE FROM shaped.filtered WHERE id = 95 + {n} AND id % 3 = 0""",
    "column list": """
        UPDATE shaped.listed SET shown = shown + 1, secret = 'new' WHERE id % 5 = {n} % 5;
        INSERT INTO shaped.listed VALUES (100 + {n}, 'secret', 0)""",
    "types": f"""
        INSERT INTO all_types SELECT * FROM made WHERE id = {TYPED_ROWS} + {{n}};
        UPDATE all_types SET c_bool = NOT c_bool WHERE id % 4 = {{n}} % 4; DELETE FROM all_types WHERE id = 3 * {{n}}""",
}
# PostgreSQL refuses these, because it checks a unique index after each row.
QUIRE_CHANGES = {
    "swapped unique values": "UPDATE seat SET place = 101 - place WHERE least(place, 101 - place) % 5 = {n} % 5",
    "swapped keys": "UPDATE seat SET id = 101 - id WHERE least(id, 101 - id) % 5 = {n} % 5",
}
LARGE_UPDATE = """
    UPDATE loaded SET version = version + 1 WHERE round = (SELECT max(round) FROM loaded);
    DELETE FROM loaded WHERE round < {n} AND id % 10 <> 0"""


def create_tables(stage: Stage, database: Database) -> None:
    """Creates the tables without rows."""
    types = (HERE.parent / "lake" / "all_types.sql").read_text().partition("CREATE TABLE all_types")[0]
    database.run(f"{types} CREATE TABLE all_types AS SELECT * FROM made WITH NO DATA; ALTER TABLE all_types ADD PRIMARY KEY (id)")
    database.run((HERE / "tables.sql").read_text())
    output(stage.bin / "pgbench", "-iq", "-I", "tp", database.url)


def create_and_fill(stage: Stage) -> None:
    create_tables(stage, stage.source)
    stage.source.run(LARGE)
    stage.source.run(FIRST_ROWS)
    output(stage.bin / "pgbench", "-iq", "-I", "G", stage.source.url)


def whole_tables(stage: Stage) -> dict[str, str]:
    """For `Stage.require_equal`, a query for each of the publisher's tables."""
    return {query: query for query in (f"SELECT * FROM {table}" for table in sorted(stage.source.values(TABLES)))}


class Writers:
    def __init__(self, stage: Stage) -> None:
        self.stage, self.stopped = stage, threading.Event()
        self.changes = CHANGES | (QUIRE_CHANGES if stage.cluster else {})
        self.committed: Counter[str] = Counter()
        # PostgreSQL's first copy misses the rows of a table that is rewritten after the copy's snapshot.
        self.may_rewrite = stage.cluster is not None

    def load(self, connection: Connection, number: int) -> None:
        batch = self.stage.args.batch
        with connection.cursor().copy("COPY loaded FROM STDIN") as copy:
            copy.write("".join(f"{number * batch + row}\t{number}\t0\tnote {row}\n" for row in range(batch)))
        self.committed["bulk load"] += 1
        connection.execute(f"BEGIN; {LARGE_UPDATE.format(n=number)}; COMMIT")
        self.committed["large update"] += 1

    def change(self) -> None:
        number = 0
        while not self.stopped.wait(ROUND_PAUSE_SECONDS):
            number += 1
            try:
                with self.stage.source.connect() as connection:
                    for name, statements in self.changes.items():
                        if self.may_rewrite or "ALTER TABLE" not in statements:
                            connection.execute(f"BEGIN; {statements.format(n=number)}; COMMIT")
                            self.committed[name] += 1
                    if self.committed["rounds"] % ROUNDS_PER_LOAD == 0:
                        self.load(connection, number)
                self.committed["rounds"] += 1
            except psycopg.Error as error:
                if not is_fault(error):
                    self.stopped.set()
                    raise

    def pgbench(self) -> None:
        """Starts pgbench again whenever it has ended, as it does when it loses a compute node."""
        stage = self.stage
        run = stage.start("pgbench", stage.bin / "pgbench", "-n", "-c", 2, "-T", 86400, "-R", stage.args.rate, stage.source.url)
        while not self.stopped.wait(ROUND_PAUSE_SECONDS):
            if not run.runs():
                run.start()
        run.stop()

    def wait_for_round(self) -> None:
        """Waits until each kind of change has been committed once more, or the writer has failed."""
        before = self.committed.copy()
        kinds = [*self.changes, "large update"]
        self.stage.until("a round of changes", lambda: self.stopped.is_set() or all(self.committed[kind] > before[kind] for kind in kinds))


@contextlib.contextmanager
def writing(stage: Stage) -> Iterator[Writers]:
    """Nothing writes once this has ended."""
    writers = Writers(stage)
    with ThreadPoolExecutor(2) as threads:
        running = [threads.submit(writers.change), threads.submit(writers.pgbench)]
        try:
            yield writers
        finally:
            writers.stopped.set()
        for thread in running:
            thread.result()
    wait_for_pgbench(stage)


def wait_for_pgbench(stage: Stage) -> None:
    """Waits until the last commit of a stopped pgbench is decided, and checks that it has worked."""
    sessions = "SELECT 1 FROM pg_stat_activity WHERE application_name = 'pgbench'"
    stage.until("the sessions of pgbench end", lambda: not stage.source.values(sessions))
    require(stage.source.values("SELECT 1 FROM pgbench_history LIMIT 1"), "pgbench has committed nothing")
