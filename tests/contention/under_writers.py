"""Migrations, large updates and loads of a table that eight clients write to. Each has to succeed, and no writer may fail."""

import contextlib
import itertools
import random
import time
from collections.abc import Iterator

import psycopg
from harness import Connection, Failed

from .load import Clients, Load, running_clients

UPDATE_ALL = "UPDATE written SET n = n + 1"
STATEMENTS = [
    "ALTER TABLE written ADD COLUMN note text",
    "CREATE INDEX ON written (parent)",
    "CREATE INDEX CONCURRENTLY ON written (n)",
    "ALTER TABLE written ADD CONSTRAINT later CHECK (n >= 0) NOT VALID",
    "ALTER TABLE written ADD CHECK (n > -2)",
    "CREATE UNIQUE INDEX CONCURRENTLY ON written (code)",
    "ALTER TABLE written VALIDATE CONSTRAINT later",
    "ALTER TABLE written ADD FOREIGN KEY (parent) REFERENCES parents",
    "ALTER TABLE written ALTER COLUMN n TYPE bigint",
    UPDATE_ALL,
]
IN_A_BLOCK = ["ALTER TABLE written ADD CHECK (n > -3)", "ALTER TABLE written ALTER COLUMN parent SET NOT NULL", UPDATE_ALL]
PARENTS = 10
# Writers and COPY insert keys from here on: writers the odd ones, COPY the even ones.
FIRST_NEW_KEY = 1_000_000_000


class Table:
    """The table `written`, and what it has to hold apart from the writers' changes."""

    def __init__(self, load: Load) -> None:
        self.load = load
        # At least so many that an UPDATE of all rows locks them by a bitmap.
        self.first_rows = self.rows = load.scaled(200_000, least=10_000)
        self.sum = 0
        self.odd_keys, self.even_keys = itertools.count(FIRST_NEW_KEY + 1, 2), itertools.count(FIRST_NEW_KEY, 2)
        load.execute(
            "DROP TABLE IF EXISTS written, parents",
            "CREATE TABLE parents (id int PRIMARY KEY)",
            f"INSERT INTO parents SELECT generate_series(0, {PARENTS - 1})",
            "CREATE TABLE written (id int PRIMARY KEY, code int, parent int, n int)",
            f"INSERT INTO written SELECT i, i, i % {PARENTS}, 0 FROM generate_series(1, {self.rows}) i",
        )

    def write(self, connection: Connection, draws: random.Random) -> str:
        """Adds 1 to a row and inserts another: in one transaction, or in two."""
        key = next(self.odd_keys)
        with connection.transaction() if draws.random() < 0.5 else contextlib.nullcontext():
            connection.execute("UPDATE written SET n = n + 1 WHERE id = %s", [draws.randint(1, self.first_rows)])
            connection.execute("INSERT INTO written (id, code, parent, n) VALUES (%s, %s, %s, 0)", [key, key, key % PARENTS])
        return "writes"

    @contextlib.contextmanager
    def writers(self) -> Iterator[Clients]:
        with running_clients(self.load, self.write) as clients:
            clients.wait_for_each()
            yield clients
        writes = clients.total()["writes"]
        rows = self.rows + writes
        self.load.expect("SELECT count(*), count(DISTINCT id), sum(n) FROM written", rows, rows, self.sum + writes)

    @contextlib.contextmanager
    def step(self, name: str, writers: Clients, is_in_block: bool) -> Iterator[Connection]:
        """Writers get their turn after the step. Prints the step's time."""
        name, began = f"in a block: {name}" if is_in_block else name, time.monotonic()
        try:
            with self.load.connect() as connection, connection.transaction() if is_in_block else contextlib.nullcontext():
                yield connection
            seconds = time.monotonic() - began
            writers.wait_for_each()
        except (psycopg.Error, Failed) as error:
            raise Failed(f"{name}: {error}") from error
        print(f"    {seconds:6.2f} s  {name}", flush=True)

    def copy(self, rows: int, writers: Clients, is_in_block: bool) -> None:
        with (
            self.step(f"COPY of {rows:,} new keys", writers, is_in_block) as connection,
            connection.cursor().copy("COPY written (id, code, parent, n) FROM STDIN") as copy,
        ):
            for key in itertools.islice(self.even_keys, rows):
                copy.write_row((key, key, key % PARENTS, 0))
        self.rows += rows


def migrations(load: Load) -> str:
    table = Table(load)
    with table.writers() as writers:
        for statement, is_in_block in [(one, False) for one in STATEMENTS] + [(one, True) for one in IN_A_BLOCK]:
            with table.step(statement, writers, is_in_block) as connection:
                changed = connection.execute(statement).rowcount
            table.sum += changed if statement == UPDATE_ALL else 0
        table.copy(load.scaled(100_000), writers, is_in_block=True)
    return f"each statement has succeeded beside {writers.total()['writes']:,} writes, of which none failed"


def copy(load: Load) -> str:
    table = Table(load)
    # A smaller load would lock its keys one by one, which the last step of `migrations` tries.
    rows = load.scaled(2_000_000, least=70_000)
    with table.writers() as writers:
        for is_in_block in (False, True):
            table.copy(rows, writers, is_in_block)
    return f"both loads have committed beside {writers.total()['writes']:,} writes, of which none failed"
