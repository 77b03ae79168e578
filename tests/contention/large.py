"""An UPDATE and a DELETE of all rows of a large table."""

import time

from harness import Failed

from .load import Load

ROWS_PER_INSERT = 5_000_000


def large(load: Load) -> str:
    rows = load.rows
    load.execute("CREATE TABLE large (id bigint PRIMARY KEY, n bigint NOT NULL)")
    for first in range(1, rows + 1, ROWS_PER_INSERT):
        load.execute(f"INSERT INTO large SELECT i, i FROM generate_series({first}, {min(rows, first + ROWS_PER_INSERT - 1)}) i")
    times = []
    # With a condition, so that the DELETE has to find its rows.
    steps = [("UPDATE large SET n = n + 1", (rows, rows)), ("DELETE FROM large WHERE n > 0", (0, None))]
    for node, (statement, expected) in enumerate(steps, start=1):
        with load.connect(node) as connection:
            began = time.monotonic()
            changed = connection.execute(statement).rowcount
            times.append(f"{statement.split()[0]} in {time.monotonic() - began:.1f} s")
        if changed != rows:
            raise Failed(f"{statement}: {changed} rows instead of {rows}")
        load.expect("SELECT count(*), sum(n - id) FROM large", *expected)
    return f"{rows:,} rows: {', '.join(times)}"
