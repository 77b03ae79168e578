"""The table that the parts read: events of tenants in random order, the same in each run."""

from .nodes import Storage

SEGMENT_ROWS = 1 << 20
TENANTS = 1000
# The last rows of a load would wait a minute for their segment.
SEAL_SOON = ("--seal-age", "1s")
PRIME = 2**31 - 1
INDEX = "CREATE INDEX by_tenant ON events (tenant, at)"


def scattered(factor: int) -> str:
    """An expression of `n` that looks random: a square modulo a prime."""
    return f"(n * {factor} % {PRIME}) * (n * {factor} % {PRIME}) % {PRIME}"


def tenant_sum(tenant: int) -> str:
    return f"SELECT count(*), sum(amount) FROM events WHERE tenant = {tenant}"


def load(storage: Storage, rows: int, *before: str) -> None:
    """Runs the statements on the empty table, loads it a full segment at a time, and waits for compaction."""
    values = f"n, {scattered(48271)} % {TENANTS}, timestamp '2026-01-01' + n * interval '1 second', {scattered(69621)} % 1000000"
    with storage.computing("load") as loader:
        loader.connection.execute("CREATE TABLE events (id bigint PRIMARY KEY, tenant int, at timestamp, amount bigint)")
        for statement in before:
            loader.connection.execute(statement)
        for first in range(0, rows, SEGMENT_ROWS):
            last = min(first + SEGMENT_ROWS, rows)
            loader.connection.execute(f"INSERT INTO events SELECT {values} FROM generate_series({first + 1}::bigint, {last}) AS s (n)")
    storage.settle()
