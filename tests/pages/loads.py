"""The steps of three clients. Each checks its answers, and none tries again."""

import hashlib
import itertools
from collections.abc import Callable

import pgbench
from distributed.answers import Stage
from harness import Connection, require, row
from tpch.texts import NUMBERS

PGBENCH_CLIENTS = 4
PGBENCH_SECONDS = 3


def analysis(stage: Stage) -> Callable[[], None]:
    """The 22 queries in turn. Their number is no multiple of three, so each meets every setting of pushdown."""
    turns = zip(itertools.cycle(NUMBERS), itertools.cycle(("always", "off", "auto")), strict=False)

    def step() -> None:
        query, pushdown = next(turns)
        stage.team.choose("off", pushdown)
        problem = stage.wrong(query)
        require(not problem, f"Q{query}, pushdown {pushdown}: wrong answer: {problem}")

    return step


def transfers(system: pgbench.System) -> None:
    run = system.run("tpcb-like", PGBENCH_CLIENTS, PGBENCH_SECONDS)
    require(not run["wrong"], f"wrong balances: {'; '.join(run['wrong'])}")
    require(not run["failed"] and not run["retried"], f"{run['failed']} transactions have failed, and {run['retried']} were tried again")


class Churn:
    """Loads rows with a random key and deletes the oldest, so that page servers get uploads, lookups, merges and rewrites."""

    # More than a merge takes, so that merged segments lose rows and are rewritten.
    BATCHES_KEPT = 12

    def __init__(self, connection: Connection, batch_rows: int) -> None:
        self.connection, self.batch_rows = connection, batch_rows
        self.numbers = range(0)
        connection.execute("CREATE TABLE churn (id uuid PRIMARY KEY, number bigint)")
        connection.execute("CREATE INDEX ON churn (number)")

    def step(self) -> None:
        first, end = self.numbers.stop, self.numbers.stop + self.batch_rows
        self.numbers = range(max(0, end - self.BATCHES_KEPT * self.batch_rows), end)
        self.connection.execute(f"INSERT INTO churn SELECT md5(n::text)::uuid, n FROM generate_series({first}, {end - 1}) AS s (n)")
        self.connection.execute(f"DELETE FROM churn WHERE number < {self.numbers.start}")
        self.check(self.connection)

    def check(self, connection: Connection) -> None:
        found, expected = row(connection, "SELECT count(*), sum(number) FROM churn"), (len(self.numbers), sum(self.numbers))
        require(found == expected, f"the count and sum of churn are {found}, not {expected}")
        for number in self.numbers[:: self.batch_rows // 2 + 1]:
            key = hashlib.md5(str(number).encode(), usedforsecurity=False).hexdigest()
            rows = connection.execute("SELECT number FROM churn WHERE id = %s::uuid", [key]).fetchall()
            require(rows == [(number,)], f"the key of row {number} finds {rows}")
