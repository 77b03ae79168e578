"""Targets for the calls that page servers serve or make: seeks, reads of described segments, jobs and announcements.

A call may be refused. After each case, an unchanged call must be answered as before.
"""

import pathlib
import random
import re
import socket
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from functools import cached_property

from harness import Failed, PageServer, wait_until

from .calls import FOUND, PICK, SCAN, broken_run, fixed, pick_request, rows_of, sealed_table
from .grpc import NUMBERS, Channel, Stream, encoded, field_mutated, fields_of, part, proto, with_part
from .mutation import mutated
from .standalone import Target, serving, with_memory_limit
from .targets import Case
from .wire import ANSWER_SECONDS_MAX, HOST

SEEK, RUN_JOB = b"/quire.v1.Indexes/Seek", b"/quire.v1.Jobs/Run"
ANNOUNCE, LIST = b"/quire.v1.Members/Announce", b"/quire.v1.Members/List"
SNAPSHOT, DESCRIBE, STATUS = b"/quire.v1.Storage/Snapshot", b"/quire.v1.Storage/DescribeSegments", b"/quire.v1.Admin/Status"

# A node searches sorted rows only in a segment with strips, which needs so many rows and a wide column.
SEGMENT_ROWS = 33_000
# Jobs are quicker with fewer rows. These are sealed into three segments, which are just large enough to store their indexes.
JOB_ROWS, JOB_SEGMENTS = 12_600, 3
# The keys are so far apart that they get a Bloom filter.
KEY_STEP = 1000
COLUMNS = [(1, "bigint"), (2, "text"), (4, "text")]
QUERY = "SELECT count(*), sum(id), max(name), sum(price) FROM keyed"
CHANGED = "the unchanged request gets another answer"


def call(port: int, path: bytes, request: bytes) -> Stream:
    with closing(Channel(port)) as channel:
        return channel.call(path, {}, request)


def parts(message: bytes, number: int) -> list[bytes]:
    return [value for at, _, value in fields_of(message) if at == number and isinstance(value, bytes)]


def number_in(message: bytes, number: int) -> int:
    value = next((value for at, _, value in fields_of(message) if at == number), 0)
    return value if isinstance(value, int) else int.from_bytes(value, "little")


def scan_columns(field: int, columns: list[tuple[int, str]]) -> bytes:
    return proto(*((field, proto((1, column), (2, proto((1, name.encode()))))) for column, name in columns))


@dataclass(frozen=True)
class Segment:
    """An encoded SegmentMeta."""

    meta: bytes

    @cached_property
    def id(self) -> int:
        return number_in(self.meta, 1)

    @cached_property
    def table(self) -> int:
        return number_in(self.meta, 2)

    @cached_property
    def footer(self) -> bytes:
        return part(self.meta, 9)

    def first_id_under(self, key: bytes) -> int:
        """The fingerprint of the first run or filter that the footer lists under a key; 0 if it lists none."""
        listed = re.search(re.escape(key) + rb"\x18[\x80-\xff]*[\x00-\x7f](\d+) ", self.footer)
        return int(listed[1]) if listed else 0

    def with_id(self, segment: int) -> "Segment":
        return Segment(fixed(1, segment) + encoded([field for field in fields_of(self.meta) if field[0] != 1]))

    def broken(self, rng: random.Random) -> bytes:
        """The footer is most of the bytes, so the other fields and the footer's places of runs and filters get turns of their own."""
        footer = self.footer
        match rng.randrange(6):
            case 0:
                return with_part(self.meta, 9, mutated(footer, [footer], rng))
            case 1:
                digits = rng.choice(list(re.finditer(rb"\d+(?= \d)", footer)))
                other = bytes(rng.choices(b"0199", k=len(digits[0])))
                return with_part(self.meta, 9, footer[: digits.start()] + other + footer[digits.end() :])
            case 2:
                return with_part(self.meta, rng.randint(3, 8), rng.choice(NUMBERS))
            case 3:
                first = part(self.meta, 11)
                return with_part(self.meta, 11, with_part(first, 1, rng.choice(NUMBERS))) + proto((11, first)) * rng.randrange(2)
            case _:
                return proto((9, footer)) + field_mutated(encoded([field for field in fields_of(self.meta) if field[0] != 9]), rng)


@dataclass(frozen=True)
class KeyedTable:
    """The ports that serve the table, its encoded TableDef, its segments, and the object store's directory."""

    storage_port: int
    pages_port: int
    definition: bytes
    segments: list[Segment]
    objects: pathlib.Path

    def files(self) -> set[pathlib.Path]:
        return set(self.objects.rglob(f"segments/{self.segments[0].table}/*.parquet"))


def indexed_segments(port: int, table: int, objects: pathlib.Path) -> list[Segment]:
    ids = b"".join(fixed(2, int(file.name[:16], 16)) for file in objects.rglob(f"segments/{table}/*.parquet"))
    segments = map(Segment, parts(call(port, DESCRIBE, proto((1, table)) + ids).first_message(), 1))
    # Ids are random, and row ids are not.
    return sorted((segment for segment in segments if segment.first_id_under(b"quire.runs")), key=lambda one: number_in(one.meta, 7))


@contextmanager
def keyed_table(quire: pathlib.Path, work: pathlib.Path, log: pathlib.Path, rows: int, segments: int) -> Iterator[KeyedTable]:
    """Runs `quire dev` and a page server, with a table whose segments have an order, a run and Bloom filters."""
    with sealed_table(quire, work, log) as (session, storage_port):
        rows_of(session, "CREATE TABLE keyed (id bigint PRIMARY KEY, name text, price numeric, wide text)")
        rows_of(session, "CREATE INDEX ON keyed (name)")
        values = f"i * {KEY_STEP}, 'row ' || i % 2000, i * 0.25, md5(i::text)"
        rows_of(session, f"INSERT INTO keyed SELECT {values} FROM generate_series(1, {rows}) i")
        created = (part(part(change, 1), 3) for change in parts(call(storage_port, SNAPSHOT, proto((3, 1))).first_message(), 4))
        [definition] = (table for table in created if part(table, 3) == b"keyed")
        table, objects = number_in(definition, 1), work / "objects"
        wait_until("the table has segments with runs", lambda: len(indexed_segments(storage_port, table, objects)) == segments, ANSWER_SECONDS_MAX)
        with serving(with_memory_limit(PageServer(quire, f"{HOST}:{storage_port}", objects.as_uri(), log))) as pages:
            answer = rows_of(session, QUERY)
            yield KeyedTable(storage_port, pages.port, definition, indexed_segments(storage_port, table, objects), objects)
            if rows_of(session, QUERY) != answer:
                raise Failed("a query gets another answer than before")


def id_key(row: int) -> bytes:
    return b"\1" + (row * KEY_STEP + (1 << 63)).to_bytes(8)


def seek_request(segment: Segment, searches: list[bytes]) -> bytes:
    head = proto((1, segment.table)) + fixed(2, segment.first_id_under(b"quire.runs")) + scan_columns(3, COLUMNS[:1])
    return head + proto(*((4, fixed(1, segment.id) + search) for search in searches)) + scan_columns(5, COLUMNS)


def random_search(segment: Segment, rng: random.Random) -> bytes:
    """A KeySearch without its segment: in the sorted rows or in the run."""
    if rng.random() < 0.5:
        search, key = proto((2, 0 if rng.random() < 0.9 else rng.choice(NUMBERS))), id_key(rng.randrange(SEGMENT_ROWS + 9))
    else:
        search, key = b"", b"\1row %d\0" % rng.randrange(2200)
    key = rng.choice([key, key, key, key[: rng.randint(1, len(key))], mutated(key, [key], rng), b"\xff" * rng.choice([1, 9, 1024])])
    if rng.random() < 0.2:
        search += fixed(4, rng.choice([segment.first_id_under(b"quire.filters"), *NUMBERS[:2]])) + fixed(5, rng.getrandbits(64))
    return search + proto((3, key), (6, rng.randrange(2)))


def reads(segment: Segment, description: bytes) -> list[tuple[bytes, bytes]]:
    """A right seek, pick and scan of a segment, each with its path."""
    searches = [proto((2, 0), (3, id_key(7)), (6, 1)), proto((3, b"\1row 7\0"), (6, 1))]
    scan = proto((1, segment.table), (5, b"\1\7"), (8, SEGMENT_ROWS)) + fixed(2, segment.id) + scan_columns(4, COLUMNS[:2])
    return [
        (SEEK, seek_request(segment, searches) + proto((6, description))),
        (PICK, pick_request(segment.table, segment.id, [6, SEGMENT_ROWS - 1], COLUMNS) + proto((4, description))),
        (SCAN, scan + proto((9, description))),
    ]


def answers(port: int, segment: Segment) -> list[bytes]:
    return [call(port, *read).first_message() for read in reads(segment, segment.meta)]


def right_answers(port: int, segment: Segment) -> list[bytes]:
    seek, pick, scan = found = answers(port, segment)
    if not (b"row 7" in seek and b"row 7" in pick and scan.startswith(FOUND)):
        raise Failed(f"the unchanged requests find no rows: {found}")
    return found


@contextmanager
def storage_seeks(quire: pathlib.Path, work: pathlib.Path, log: pathlib.Path) -> Iterator[Case]:
    """Searches in a real segment, on a storage node and on a page server."""
    with keyed_table(quire, work, log, SEGMENT_ROWS, 1) as table:
        segment = table.segments[0]
        expected = right_answers(table.pages_port, segment)

        def run(rng: random.Random) -> tuple[bytes, str | None]:
            port = rng.choice([table.storage_port, table.pages_port])
            request = seek_request(segment, [random_search(segment, rng) for _ in range(rng.choice([0, 1, 1, 2, 5, 40]))])
            if (choice := rng.random()) < 0.4:
                request = field_mutated(request, rng) if choice < 0.3 else mutated(request, [request], rng)
            call(port, SEEK, request)
            return request, None if answers(port, segment) == expected else CHANGED

        yield run


@contextmanager
def twin(table: KeyedTable, segment: Segment) -> Iterator[Segment]:
    """Stores a segment's object under an id that no node knows. Nodes remember segments, so the id does not come from the seed."""
    [file] = (file for file in table.files() if file.name.startswith(f"{segment.id:016x}"))
    other = segment.with_id(random.getrandbits(64))
    link = file.with_name(f"{other.id:016x}{file.name[16:]}")
    link.hardlink_to(file)
    try:
        yield other
    finally:
        link.unlink(missing_ok=True)


@contextmanager
def described_segments(quire: pathlib.Path, work: pathlib.Path, log: pathlib.Path) -> Iterator[Case]:
    """Seeks, picks and scans with a broken description of a segment that the node does not list, and whose object is whole."""
    with keyed_table(quire, work, log, SEGMENT_ROWS, 1) as table:
        segment = table.segments[0]
        with twin(table, segment) as other:
            expected = right_answers(table.storage_port, other)

        def run(rng: random.Random) -> tuple[bytes, str | None]:
            port = rng.choice([table.storage_port, table.pages_port])
            with twin(table, segment) as other:
                description = other.broken(rng)
                if rng.random() < 0.3:
                    # The node then has cached a footer that may not fit the next description.
                    answers(port, other)
                for read in rng.sample(reads(other, description), 3):
                    call(port, *read)
            return description, None if answers(port, segment) == expected else CHANGED

        yield run


def merge_job(table: KeyedTable, rng: random.Random) -> bytes:
    inputs = [segment.broken(rng) if rng.random() < 0.2 else segment.meta for segment in rng.choices(table.segments, k=rng.randint(1, 3))]
    definition = field_mutated(table.definition, rng) if rng.random() < 0.5 else table.definition
    if rng.random() < 0.3:
        # The sort columns and the clustered index need not agree, or exist.
        definition = with_part(definition, 8, bytes(rng.choices(range(6), k=rng.randint(0, 3))))
        definition += proto((7, proto((1, b"order"), (6, proto((1, bytes([rng.randrange(6)])))), (12, 1))))
    job = proto((1, definition), *((2, meta) for meta in inputs), (4, rng.choice(NUMBERS)), (6, rng.randrange(2)))
    if rng.random() < 0.3:
        # A roaring treemap with one array of one row.
        deleted = bytes.fromhex("0100000000000000 00000000 3a300000 01000000 0000 0000 10000000 0700")
        job += proto((3, mutated(deleted, [deleted], rng)))
    if rng.random() < 0.1:
        job += proto((5, proto((1, fixed(1, 1 << 63) + proto((2, broken_run(rng))))) + fixed(2, 1 << 63)))
    return job


def convert_job(table: KeyedTable, key: bytes, rng: random.Random) -> bytes:
    segment = rng.choice(table.segments)
    columns = [field_mutated(column, rng) if rng.random() < 0.2 else column for column in parts(table.definition, 5)]
    scale = proto((1, rng.choice([3, 3, 1])), (2, rng.choice([4, 4, 76, 254, 255, *NUMBERS[:7]])))
    meta = segment.broken(rng) if rng.random() < 0.4 else segment.meta
    return proto((1, meta), *((2, column) for column in rng.sample(columns, rng.randint(0, len(columns)))), (3, scale), (4, key))


@contextmanager
def page_server_jobs(quire: pathlib.Path, work: pathlib.Path, log: pathlib.Path) -> Iterator[Case]:
    """Merges and conversions of real segments on a page server."""
    with keyed_table(quire, work, log, JOB_ROWS, JOB_SEGMENTS) as table:
        status, inputs = call(table.storage_port, STATUS, b"").first_message(), table.files()
        head = proto((1, part(status, 2)), (2, part(status, 21)), (3, number_in(status, 20)))
        key, first = b"iceberg/%b/fuzz.parquet" % part(status, 2), table.segments[0].meta
        merge = head + proto((4, proto((1, table.definition), (2, first), (4, number_in(status, 4)))))
        convert = head + proto((5, proto((1, first), *((2, column) for column in parts(table.definition, 5)), (4, key))))

        def unchanged_jobs() -> str | None:
            for file in table.files() - inputs | set(table.objects.rglob("fuzz.parquet")):
                file.unlink(missing_ok=True)
            merged, converted = (call(table.pages_port, RUN_JOB, request) for request in (merge, convert))
            rows = [number_in(output, 4) for output in parts(merged.first_message(), 1)]
            is_right = rows == [number_in(first, 4)] and converted.is_ok()
            return None if is_right else f"an unchanged job fails: {merged.refusal()} {converted.refusal()}"

        def run(rng: random.Random) -> tuple[bytes, str | None]:
            job = (4, merge_job(table, rng)) if rng.random() < 0.6 else (5, convert_job(table, key, rng))
            request = field_mutated(head + proto(job), rng) if rng.random() < 0.15 else head + proto(job)
            call(table.pages_port, RUN_JOB, request)
            return request, unchanged_jobs()

        if failure := unchanged_jobs():
            raise Failed(failure)
        yield run


@contextmanager
def announcements(quire: pathlib.Path, work: pathlib.Path, log: pathlib.Path) -> Iterator[Case]:
    """Page servers that do not exist. Nodes dial an announced address, so it is never changed: it is a port that this target holds."""
    with sealed_table(quire, work, log) as (session, port), socket.socket() as first, socket.socket() as second:
        for held in first, second:
            held.bind((HOST, 0))
        right_port, other_port = (held.getsockname()[1] for held in (first, second))
        status = call(port, STATUS, b"").first_message()
        log_name, version = part(status, 2), proto((3, part(status, 21)), (4, number_in(status, 20)))
        right = proto((1, b"unchanged"), (2, f"{HOST}:{right_port}".encode())) + version

        def run(rng: random.Random) -> tuple[bytes, str | None]:
            server = proto((1, b"other")) + version
            server += proto(*((field, rng.choice(NUMBERS)) for field in range(5, 10)))
            for _ in range(rng.randrange(3)):
                server = field_mutated(server, rng)
            server = with_part(server, 2, f"{rng.choice([HOST, ''])}:{other_port}".encode())
            named = log_name if rng.random() < 0.9 else mutated(log_name, [log_name], rng)
            request = proto((1, server), (2, named), (3, int(rng.random() < 0.2)))
            call(port, ANNOUNCE, request)
            # A new segment now and then gives the leader jobs for the announced servers.
            rows_of(session, "INSERT INTO t (c0) VALUES (0)" if rng.random() < 0.02 else "SELECT * FROM quire_nodes")
            call(port, ANNOUNCE, proto((1, right), (2, log_name)))
            is_listed = right in parts(call(port, LIST, b"").first_message(), 6)
            # The server with the latest start takes the place of any other at its address, and leaves.
            last = proto((1, b"last"), (2, f"{HOST}:{other_port}".encode()), (5, NUMBERS[-1]))
            if rng.random() < 0.5:
                call(port, ANNOUNCE, proto((1, last), (2, log_name), (3, 1)))
            return request, None if is_listed else "the unchanged page server is not listed"

        yield run


PAGE_SERVER_TARGETS: dict[str, Target] = {
    "storage-seeks": storage_seeks,
    "described-segments": described_segments,
    "page-server-jobs": page_server_jobs,
    "announcements": announcements,
}
