"""Lookups, INSERTs and a load in a table with random keys, beside a table with a serial key: `make bench WHAT=keys`.

The compute node has little memory and no disk cache, and no row is asked for twice. Times of statements are processor time of compute and
storage together. Each flag can be a variable of the environment, too, as ROWS='1000000 10000000' is --rows 1000000 10000000. Exits non-zero
when a statement fails or an answer is wrong, not when a bound is missed.
"""

import argparse
import hashlib
import random
import time
import uuid
from collections.abc import Generator, Iterator, Sequence
from dataclasses import dataclass

import harness
import psycopg
from harness import Failed, since
from scaling.team import Team
from storage.figures import Figure, ratio, report
from storage.nodes import Storage, seconds_of, voters
from storage.wire import Wire

TIME_RATIO_MAX = 2
FETCHED_BYTES_MAX = 8000
LOAD_RATIO_MAX = 1.3
INSERT = "INSERT"
# A column's value is made from the number of its row, here and in `value`, so that no key has to be read before it is asked for.
VALUES = {"id": "md5('id' || n)::uuid", "email": "md5('email' || n) || '@example.com'", "owner": "md5('owner' || n)::uuid", "number": "n"}


@dataclass(frozen=True)
class Table:
    name: str
    definition: tuple[str, ...]
    given: tuple[str, ...]
    indexed: tuple[str, ...]


SERIAL = Table(
    "serial",
    ("CREATE TABLE items (serial bigserial PRIMARY KEY, email text, owner uuid, number bigint)",),
    given=("email", "owner", "number"),
    indexed=("serial",),
)
RANDOM = Table(
    "random",
    ("CREATE TABLE items (id uuid PRIMARY KEY, email text UNIQUE, owner uuid, number bigint)", "CREATE INDEX ON items (owner)"),
    given=("id", "email", "owner", "number"),
    indexed=("id", "email", "owner"),
)


@dataclass
class Cost:
    """The means of one kind of statement."""

    processor_ms: float
    fetched_bytes: float
    requests: float


def arguments() -> argparse.Namespace:
    made = harness.parser("keys", __doc__)
    harness.option(made, "rows", [1_000_000, 10_000_000], type=int, nargs="+", help="the sizes of the tables")
    harness.option(made, "step", 1_000_000, type=int, help="rows of one statement of the load")
    harness.option(made, "statements", 5000, type=int, help="measured ones of each kind, after as many with other keys")
    harness.option(made, "memory-limit", "256MiB", help="of the compute node")
    harness.option(made, "timeout", 600.0, type=float, help="seconds after which a statement has failed")
    args = made.parse_args()
    if min(args.step, args.statements) < 1 or min(args.rows) < 2 * args.statements * len(RANDOM.indexed):
        made.error(f"--step and --statements are at least 1, and --rows at least {2 * len(RANDOM.indexed)} times --statements")
    return args


def value(column: str, number: int) -> object:
    digest = hashlib.md5(f"{column}{number}".encode(), usedforsecurity=False).hexdigest()
    return {"id": uuid.UUID(digest), "owner": uuid.UUID(digest), "email": f"{digest}@example.com"}.get(column, number)


def load(compute: Team, table: Table, rows: int, step: int) -> Iterator[Figure]:
    for statement in table.definition:
        compute.connection.execute(statement)
    insert = f"INSERT INTO items ({', '.join(table.given)}) SELECT {', '.join(VALUES[column] for column in table.given)}"
    row_seconds = []
    for first in range(0, rows, step):
        began, last = time.monotonic(), min(first + step, rows)
        compute.connection.execute(f"{insert} FROM generate_series({first + 1}::bigint, {last}) AS s (n)")
        seconds = time.monotonic() - began
        row_seconds.append(seconds / (last - first))
        yield Figure(f"{table.name}: seconds to load rows {first + 1:,} to {last:,}", seconds)
    if len(row_seconds) > 1:
        bound = LOAD_RATIO_MAX if table is RANDOM else None
        yield Figure(f"{table.name}: the load's last step over its first", row_seconds[-1] / row_seconds[0], at_most=bound)


def run(compute: Team, table: Table, kind: str, numbers: Sequence[int]) -> None:
    """Inserts these rows, or finds them by the column `kind`."""
    insert = f"INSERT INTO items ({', '.join(table.given)}) VALUES ({', '.join(['%s'] * len(table.given))})"
    with psycopg.connect(compute.url, autocommit=True, prepare_threshold=0) as connection:
        for number in numbers:
            if kind == INSERT:
                connection.execute(insert, [value(column, number) for column in table.given])
                continue
            found = connection.execute(f"SELECT * FROM items WHERE {kind} = %s", [value(kind, number)]).fetchall()
            # A parallel load may hand out serial keys in another order than that of the numbers.
            if len(found) != 1 or found[0][1] != value("email", found[0][3] if table is SERIAL else number):
                raise Failed(f"the lookup of row {number} by {kind} gives {found}")


def cost(storage: Storage, compute: Team, table: Table, kind: str, numbers: Sequence[int]) -> Cost:
    count, nodes = len(numbers) // 2, [*storage.storage, *compute.nodes]
    run(compute, table, kind, numbers[:count])
    stored, computed, wire = storage.storage_metrics(), compute.metrics(), Wire(compute.nodes[0], storage)
    before = seconds_of(nodes)
    run(compute, table, kind, numbers[count:])
    seconds, fetched, now = seconds_of(nodes) - before, wire.received_bytes(), storage.storage_metrics()
    requests = sum(since(stored, now, f"quire_storage_{call}_total") for call in ("seeks", "picks", "scans"))
    requests += since(computed, compute.metrics(), "quire_client_page_requests_total")
    return Cost(seconds * 1e3 / count, fetched / count, requests / count)


def costs(args: argparse.Namespace, table: Table, rows: int) -> Generator[Figure, None, dict[str, Cost]]:
    """Each table has a cluster of its own, so that they share no cache."""
    count, flags = 2 * args.statements, ["--memory-limit", args.memory_limit]
    with voters(args, f"{table.name}-{rows}") as storage, storage.computing("keys", flags=flags) as compute:
        yield from load(compute, table, rows, args.step)
        storage.settle()
        unasked = random.Random(1).sample(range(1, rows + 1), count * len(table.indexed))
        numbers = {column: unasked[at * count : (at + 1) * count] for at, column in enumerate(table.indexed)}
        numbers[INSERT] = list(range(rows + 1, rows + 1 + count))
        return {kind: cost(storage, compute, table, kind, some) for kind, some in numbers.items()}


def figures(args: argparse.Namespace, rows: int) -> Iterator[Figure]:
    peers = yield from costs(args, SERIAL, rows)
    ours = yield from costs(args, RANDOM, rows)
    for table, measured_costs in ((SERIAL, peers), (RANDOM, ours)):
        for kind, one in measured_costs.items():
            title = f"{table.name}, {kind if kind == INSERT else f'lookup by {kind}'}"
            yield Figure(f"{title}: processor ms", one.processor_ms)
            yield Figure(f"{title}: requests for pages and rows", one.requests)
            yield Figure(f"{title}: bytes from storage", one.fetched_bytes, at_most=FETCHED_BYTES_MAX if table is RANDOM else None)
            if table is RANDOM:
                peer = peers[INSERT if kind == INSERT else "serial"]
                yield Figure(f"{title}: time over that with a serial key", ratio(one.processor_ms, peer.processor_ms), at_most=TIME_RATIO_MAX)


def measured(args: argparse.Namespace) -> None:
    for rows in args.rows:
        report(args, "keys", f"{rows} rows", figures(args, rows))


if __name__ == "__main__":
    harness.conduct("keys", arguments(), measured)
