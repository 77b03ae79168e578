"""A target for the calls by which compute nodes reclaim their locks and have the reads of open transactions checked.

A call may be refused. After each case, a SERIALIZABLE transaction must commit.
"""

import pathlib
import random
from collections.abc import Iterator
from contextlib import closing, contextmanager

from .calls import fixed, rows_of, sealed_table
from .grpc import NUMBERS, Channel, field_mutated, part, proto, varint
from .standalone import Target
from .targets import Case

SNAPSHOT, ATTACH, RENEW = b"/quire.v1.Storage/Snapshot", b"/quire.v1.Locks/Attach", b"/quire.v1.Locks/Renew"
# The field of a LockEvent that names the leadership.
OTHER_LEADERSHIP = 5
TRANSACTION = "BEGIN ISOLATION LEVEL SERIALIZABLE; UPDATE counter SET n = n + 1 WHERE id > 0 RETURNING n; COMMIT"


def number(rng: random.Random) -> int:
    return rng.choice(NUMBERS) % (1 << 64) if rng.random() < 0.3 else rng.randrange(10)


def read_check(table: int, rng: random.Random) -> bytes:
    def region() -> bytes:
        intervals = [proto((1, number(rng)), (3, number(rng))) + fixed(2, number(rng)) for _ in range(rng.choice([0, 1, 2, 8, 9]))]
        return fixed(1, number(rng)) + proto(*((2, interval) for interval in intervals))

    rows = b"".join(varint(number(rng)) for _ in range(rng.randrange(4)))
    regions = ((9, region()) for _ in range(rng.choice([0, 1, 3, 256, 257])))
    return proto((1, number(rng)), (2, proto((1, table), (2, 1), (3, rng.randrange(2)), (4, rows), *regions)))


def reclaim(leadership: bytes, table: int, rng: random.Random) -> bytes:
    def lock() -> bytes:
        return proto((1, rng.randrange(7)), (2, table), (4, number(rng))) + fixed(3, number(rng))

    held, rows = proto((2, number(rng)), (3, lock())), proto((1, lock()), (3, rng.randbytes(rng.choice([0, 8, 20]))))
    claim = proto((1, proto((1, number(rng)))), (2, held), (3, rows), (4, rng.randbytes(rng.choice([0, 15, 16]))))
    return fixed(1, number(rng)) + proto((2, number(rng)), (3, leadership), (4, claim))


@contextmanager
def storage_transactions(quire: pathlib.Path, work: pathlib.Path, log: pathlib.Path) -> Iterator[Case]:
    with sealed_table(quire, work, log) as (session, port):

        def call(path: bytes, request: bytes) -> bytes:
            with closing(Channel(port)) as channel:
                # A request that has lost its reclaim opens a connection, whose stream does not end.
                return channel.call(path, {}, request, stays_open=path == ATTACH and not part(request, 2)).first_message()

        rows_of(session, "CREATE TABLE counter (id int PRIMARY KEY, n int); INSERT INTO counter VALUES (1, 0)")
        table = int(rows_of(session, "SELECT 'counter'::regclass::oid")[0][0] or 0)
        leadership = part(call(ATTACH, proto((2, fixed(1, 1)))), OTHER_LEADERSHIP)

        def run(rng: random.Random) -> tuple[bytes, str | None]:
            path, field, inner = rng.choice([(SNAPSHOT, 5, read_check(table, rng)), (ATTACH, 2, reclaim(leadership, table, rng))])
            request = proto((field, field_mutated(inner, rng) if rng.random() < 0.5 else inner))
            if rng.random() < 0.1:
                path, request = RENEW, fixed(1, number(rng)) + proto((2, number(rng)), (3, rng.randrange(2)))
            call(path, request)
            errors = session.run(TRANSACTION).errors
            return request, f"a transaction fails: {errors}" if errors else None

        yield run


TRANSACTION_TARGETS: dict[str, Target] = {"storage-transactions": storage_transactions}
