"""Targets for the calls that a query makes between nodes: scans, picks and runs on a storage node, and tasks on a compute node.

A call may be refused. After each case, an unchanged call must be answered as before.
"""

import pathlib
import random
import re
import select
import socket
import socketserver
import struct
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass, replace

from harness import Compute, Failed, free_ports, in_thread, wait_until

from .grpc import (
    FIXED64,
    NUMBERS,
    PREFACE,
    Channel,
    Headers,
    Stream,
    Streams,
    encoded,
    field_mutated,
    part,
    proto,
    varint,
    with_part,
)
from .mutation import mutated
from .standalone import Target, serving, single_node, with_memory_limit
from .targets import Case
from .wire import ANSWER_SECONDS_MAX, HOST, Connection

SCAN = b"/quire.v1.Pages/Scan"
PICK, ADD_RUNS = b"/quire.v1.Indexes/Pick", b"/quire.v1.Indexes/AddRuns"
START_TASK, READ_TASK = b"/worker.WorkerService/CoordinatorChannel", b"/worker.WorkerService/ExecuteTask"
TOKEN, VERSION, QUERY, SETTINGS = b"quire-token", b"quire-version", b"quire-query", b"quire-settings"
# The first field of a ScanReply with rows.
FOUND = proto((1, 2))


ROWS = 600
# The type of each column, its value in row i, and a Datum of that type.
COLUMNS = [
    ("integer", "i", proto((2, 200))),
    ("bigint", "nullif(i % 7, 0)", proto((2, 6))),
    ("text", "'row ' || i % 50", proto((5, b"row 1%"))),
    ("double precision", "i / 3.0", encoded([(3, FIXED64, struct.pack("<d", 7.5))])),
    ("numeric(12,2)", "i / 4.0", proto((4, (1000).to_bytes(16, "little")))),
    ("boolean", "i % 2 = 0", proto((1, 1))),
    ("date", "date '2020-01-01' + i", proto((2, 36600))),
    ("bytea", "'ab'", proto((6, b"ab"))),
]
OTHER_TYPES = ["smallint", "real", "numeric", "numeric(38,30)", "integer[]", "text[]"]
OTHER_TYPES += ["character varying(2)", "timestamp with time zone", "interval", "uuid", "jsonb"]
QUERIES = [
    "SELECT c2, count(*), sum(c4), avg(c3) FROM t GROUP BY c2 ORDER BY c2",
    "SELECT c0, upper(c2), c6::text FROM t WHERE c2 LIKE 'row 1%' AND c1 IN (1, 2) ORDER BY c0 DESC LIMIT 5",
    "SELECT max(CASE WHEN c5 THEN c0 + 1 ELSE length(c7) END) FROM t WHERE c3 > 2",
    "SELECT count(*) FROM t a JOIN t b ON a.c0 = b.c1",
]


def rows_of(session: Connection, sql: str) -> list[list[bytes | None]]:
    if (answer := session.run(sql)).errors:
        raise Failed(f"{sql}: {answer.errors}")
    return answer.rows


@contextmanager
def sealed_table(quire: pathlib.Path, work: pathlib.Path, log: pathlib.Path) -> Iterator[tuple[Connection, int]]:
    """Runs `quire dev` with the table t in segments. Gives a session, and the storage node's port."""
    data = ["--object-store", (work / "objects").as_uri(), "--touch-memory", 0]
    seals = ["--seal-rows", 1, "--seal-age", "3ms", "--seal-parts", 3]
    with single_node(quire, work, log, *data, *seals) as dev, closing(Connection(dev.port, ANSWER_SECONDS_MAX)) as session:
        rows_of(session, f"CREATE TABLE t ({', '.join(f'c{at} {name}' for at, (name, _, _) in enumerate(COLUMNS))})")
        rows_of(session, f"INSERT INTO t SELECT {', '.join(value for _, value, _ in COLUMNS)} FROM generate_series(1, {ROWS}) i")
        yield session, dev.storage_port


def scan_request(table: int, segment: int, rng: random.Random) -> bytes:
    """Mostly right, so that what is wrong in it reaches the filter."""

    def mostly(right: int) -> int:
        return right if rng.random() < 0.93 else rng.choice(NUMBERS)

    chosen = rng.sample(range(len(COLUMNS)), rng.randint(1, 4))
    fields: list[tuple[int, int | bytes]] = [(1, table), (3, mostly(0)), (8, mostly(ROWS))]
    for at in chosen:
        name = COLUMNS[at][0] if rng.random() < 0.9 else rng.choice([*OTHER_TYPES, *(name for name, _, _ in COLUMNS)])
        fields.append((4, proto((1, at + 1), (2, proto((1, name.encode()))))))
    if rng.random() < 0.2:
        fields.append((5, b"".join(map(varint, sorted({mostly(rng.randrange(ROWS // 3)) for _ in range(rng.randint(1, 8))})))))
    for _ in range(rng.randint(0, 3)):
        at = rng.randrange(len(chosen))
        values = [COLUMNS[chosen[at]][2] if rng.random() < 0.8 else rng.choice(COLUMNS)[2] for _ in range(rng.choice([0, 1, 1, 1, 3, 64]))]
        values = [field_mutated(value, rng) if rng.random() < 0.3 / len(values) else value for value in values]
        fields.append((6, proto((1, mostly(at)), (2, mostly(rng.randint(1, 10))), *((3, value) for value in values))))
    if rng.random() < 0.4:
        top = proto((1, mostly(rng.randrange(len(chosen)))), (2, rng.randrange(2)), (3, rng.randrange(2)), (4, rng.choice(NUMBERS)))
        fields.append((7, top))
    return proto(*fields) + encoded([(2, FIXED64, segment.to_bytes(8, "little"))])


@contextmanager
def storage_scans(quire: pathlib.Path, work: pathlib.Path, log: pathlib.Path) -> Iterator[Case]:
    """Requests for some rows of a real segment."""
    with sealed_table(quire, work, log) as (session, port):

        def scan(request: bytes) -> Stream:
            with closing(Channel(port)) as channel:
                return channel.call(SCAN, {}, request)

        def first_column(table: int, segment: int) -> bytes:
            column = proto((1, 1), (2, proto((1, b"integer"))))
            return scan(proto((1, table), (4, column), (8, ROWS)) + encoded([(2, FIXED64, segment.to_bytes(8, "little"))])).first_message()

        def segments() -> list[tuple[int, int]]:
            ids = [(int(file.parent.name), int(file.name[:16], 16)) for file in (work / "objects").rglob("segments/*/*.parquet")]
            return [pair for pair in ids if first_column(*pair).startswith(FOUND)]

        wait_until("an unchanged request finds rows", segments, ANSWER_SECONDS_MAX)
        # Ids are random, and rows are not.
        table, segment = min(segments(), key=lambda pair: first_column(*pair))
        expected, answers = first_column(table, segment), [rows_of(session, query) for query in QUERIES]

        def run(rng: random.Random) -> tuple[bytes, str | None]:
            request = scan_request(table, segment, rng)
            if (choice := rng.random()) < 0.3:
                request = field_mutated(request, rng) if choice < 0.2 else mutated(request, [request], rng)
            scan(request)
            return request, None if first_column(table, segment) == expected else "the unchanged request gets another answer"

        yield run
        if [rows_of(session, query) for query in QUERIES] != answers:
            raise Failed("queries get other answers than before")


def fixed(field: int, number: int) -> bytes:
    return encoded([(field, FIXED64, number.to_bytes(8, "little"))])


def pick_request(table: int, segment: int, positions: list[int], columns: list[tuple[int, str]]) -> bytes:
    rows = fixed(1, segment) + proto((2, b"".join(map(varint, positions))))
    return proto((1, table), (2, rows), *((3, proto((1, column), (2, proto((1, name.encode()))))) for column, name in columns))


def broken_run(rng: random.Random) -> bytes:
    """A run of one leaf, with a change in the leaf or in the root. A node parses a leaf before it compares the checksum."""
    kind, keys = rng.choice([0, 2]), struct.pack("<HI2s3H3s", 2, 2, b"\1a", 0xFFFF, 1, 3, b"\0b\0")
    values = b"\3\0\1\0\0\0\0\0"
    if kind == 2 and rng.random() < 0.5:
        # The keys of a bm25 index, for one row: its length is 1, and it has the word "a" once.
        keys = struct.pack("<HI3H9s", 0, 2, 0xFFFF, 5, 9, b"\0\0\0\0\1a\0\0\1")
        values = b"\1\0\0\0"
    leaf = bytes([kind]) + keys + values
    if in_leaf := rng.random() < 0.5:
        leaf = mutated(leaf, [leaf], rng)
    root = bytes([kind | 1]) + keys + struct.pack("<H16xIIQ", 16, 2, len(leaf), 0)
    root = root if in_leaf else mutated(root, [root], rng)
    return leaf + root + struct.pack("<I", len(root))


@contextmanager
def storage_indexes(quire: pathlib.Path, work: pathlib.Path, log: pathlib.Path) -> Iterator[Case]:
    """Requests for single rows of a real segment, and broken runs for another one."""
    with sealed_table(quire, work, log) as (session, port):

        def call(path: bytes, request: bytes) -> Stream:
            with closing(Channel(port)) as channel:
                return channel.call(path, {}, request)

        def first_text(table: int, segment: int) -> bytes:
            return call(PICK, pick_request(table, segment, [0], [(1, "integer"), (3, "text")])).first_message()

        def segments() -> list[tuple[int, int]]:
            ids = [(int(file.parent.name), int(file.name[:16], 16)) for file in (work / "objects").rglob("segments/*/*.parquet")]
            return [pair for pair in ids if b"row " in first_text(*pair)]

        wait_until("an unchanged request finds rows", lambda: len(segments()) == 3, ANSWER_SECONDS_MAX)
        (table, segment), (_, other), _ = sorted(segments(), key=lambda pair: first_text(*pair))
        expected, answers = first_text(table, segment), [rows_of(session, query) for query in QUERIES]

        def run(rng: random.Random) -> tuple[bytes, str | None]:
            if rng.random() < 0.5:
                path, request = ADD_RUNS, proto((1, table), (3, fixed(1, 1 << 63) + proto((2, broken_run(rng))))) + fixed(2, other)
            else:
                positions = sorted(rng.randrange(ROWS // 3) if rng.random() < 0.95 else rng.choice(NUMBERS) for _ in range(4))
                columns = [(at, name if rng.random() < 0.9 else rng.choice(OTHER_TYPES)) for at, (name, _, _) in enumerate(COLUMNS, 1)]
                path, request = PICK, pick_request(table, segment, positions, rng.sample(columns, 3))
            request = field_mutated(request, rng) if rng.random() < 0.2 else request
            call(path, request)
            return request, None if first_text(table, segment) == expected else "the unchanged request gets another answer"

        yield run
        if [rows_of(session, query) for query in QUERIES] != answers:
            raise Failed("queries get other answers than before")


@contextmanager
def recording(port: int, onward_port: int) -> Iterator[list[bytearray]]:
    """Passes connections on to another port. Gives what each caller has sent."""
    recorded: list[bytearray] = []

    class Relay(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            recorded.append(sent := bytearray())
            with suppress(OSError), socket.create_connection((HOST, onward_port)) as onward:
                while data := (source := select.select([self.request, onward], [], [])[0][0]).recv(1 << 16):
                    if source is not onward:
                        sent += data
                    (self.request if source is onward else onward).sendall(data)

    class Listener(socketserver.ThreadingTCPServer):
        allow_reuse_address = daemon_threads = True

    with in_thread(Listener((HOST, port), Relay)):
        yield recorded


@dataclass(frozen=True)
class Task:
    """The headers of its calls, its SetPlanRequest, and an ExecuteTaskRequest."""

    headers: Headers
    start: bytes
    read: bytes

    def of_query(self, query: bytes) -> "Task":
        key = with_part(part(self.start, 1), 1, query)
        return Task(self.headers | {QUERY: query.hex().encode()}, with_part(self.start, 1, key), with_part(self.read, 1, key))

    def rows(self, port: int) -> Stream:
        """The answer to the call for rows, or the refusal of the task."""
        with closing(Channel(port)) as channel:
            started = channel.call(START_TASK, self.headers, proto((1, self.start)), stays_open=True)
            return started if started.has_ended else channel.call(READ_TASK, self.headers, self.read)


def recorded_tasks(connections: list[bytearray]) -> list[Task]:
    """Only tasks that read no other task. The others have addresses in their plans, and the node would call a changed address."""
    calls: list[Stream] = []
    for sent in connections:
        streams = Streams()
        streams.add(bytes(sent).removeprefix(PREFACE))
        calls += streams.by_id.values()
    reads = sorted(call.first_message() for call in calls if call.headers.get(b":path") == READ_TASK)
    read_by_key, tasks = {part(read, 1): read for read in reads}, []
    for call in calls:
        if call.headers.get(b":path") == START_TASK:
            start = part(call.first_message(), 1)
            if b"://" not in part(start, 3) and (read := read_by_key.get(part(start, 1))):
                tasks.append(Task({name: call.headers[name] for name in (TOKEN, VERSION, QUERY, SETTINGS)}, start, read))
    return tasks


def task_mutated(task: Task, rng: random.Random) -> Task:
    """The task's key stays: a call for another task's rows only waits for its plan. So does the node's address."""
    match rng.randrange(10):
        case 0:
            name = rng.choice(list(task.headers))
            return replace(task, headers=task.headers | {name: mutated(task.headers[name], [task.headers[SETTINGS]], rng)})
        case 1:
            numbers = re.sub(rb"\d+", lambda old: b"%d" % rng.choice(NUMBERS) if rng.random() < 0.4 else old[0], task.headers[SETTINGS])
            return replace(task, headers=task.headers | {SETTINGS: numbers})
        case 2:
            return replace(task, read=with_part(task.read, rng.choice([2, 3]), rng.choice(NUMBERS)))
        case 3:
            read = rng.choice([field_mutated(task.read, rng), task.read + proto((7, proto((1, rng.choice(NUMBERS)))))])
            return replace(task, read=with_part(read, 1, part(task.read, 1)))
        case 4:
            feed = proto((1, rng.randbytes(16)), (2, rng.choice(NUMBERS)))
            changes: list[tuple[int, int | bytes]] = [(2, rng.choice(NUMBERS)), (6, rng.choice(NUMBERS)), (4, feed)]
            return replace(task, start=with_part(task.start, *rng.choice(changes)))
        case 5:
            return replace(task, start=with_part(task.start, 3, mutated(part(task.start, 3), [part(task.start, 3)], rng)))
        case _:
            return replace(task, start=with_part(task.start, 3, field_mutated(part(task.start, 3), rng)))


@contextmanager
def peer_tasks(quire: pathlib.Path, work: pathlib.Path, log: pathlib.Path) -> Iterator[Case]:
    """Tasks that were recorded on their way to a worker, with its token and version. Without the token, no task may be taken."""
    with sealed_table(quire, work, log) as (session, storage_port):
        port = free_ports(2)
        peer = ["--peer-listen", f"{HOST}:{port}", "--peer-advertise", f"{HOST}:{port + 1}"]
        worker = Compute(quire, f"{HOST}:{storage_port}", log, *peer, "--touch-memory", 0, "--memory-limit", "1GiB")
        with recording(port + 1, port) as recorded, serving(with_memory_limit(worker)):
            rows_of(session, "SET quire.distribute = always")
            wait_until("a query is distributed", lambda: rows_of(session, QUERIES[0]) and recorded_tasks(recorded), ANSWER_SECONDS_MAX)
            earlier, answers = recorded_tasks(recorded), [rows_of(session, query) for query in QUERIES]
            tasks = [task for task in recorded_tasks(recorded) if task not in earlier]

            def refusal_of(task: Task) -> str | None:
                # The worker remembers queries, so this id does not come from the seed.
                rows = task.of_query(random.randbytes(16)).rows(port)
                return None if rows.is_ok() else f"an unchanged task fails: {rows.refusal()}"

            def run(rng: random.Random) -> tuple[bytes, str | None]:
                sample = rng.choice(tasks)
                task = task_mutated(sample.of_query(random.randbytes(16)), rng)
                if rng.random() < 0.1:
                    task = replace(task, headers=task.headers | {TOKEN: rng.choice([b"", sample.headers[TOKEN][:-1], b"0" * 32])})
                rows = task.rows(port)
                sent = repr(task.headers).encode() + task.read + task.start
                if task.headers[TOKEN] != sample.headers[TOKEN] and (rows.is_ok() or rows.data):
                    return sent, "a task was taken without the token"
                return sent, refusal_of(sample)

            if refusal := next(filter(None, map(refusal_of, tasks)), None):
                raise Failed(refusal)
            yield run
            if [rows_of(session, query) for query in QUERIES] != answers:
                raise Failed("queries get other answers than before")


CALL_TARGETS: dict[str, Target] = {"storage-scans": storage_scans, "storage-indexes": storage_indexes, "peer-tasks": peer_tasks}
