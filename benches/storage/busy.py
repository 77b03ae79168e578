"""The part `busy`: the bytes that a selective query moves to a new compute node, on a quiet log and beside commits."""

import argparse
import re
import time
from collections.abc import Iterator
from dataclasses import dataclass

import pgbench
from scaling.parts import SETTLE_SECONDS
from scaling.team import moved_bytes

from . import commits, events
from .figures import Figure, ratio
from .nodes import Storage, voters
from .wire import Wire

ROWS = 4 * events.SEGMENT_ROWS
BYTES_RATIO_MAX = 1.1
# pgbench draws its pauses at random.
RATE_SHARE_MIN = 0.9


@dataclass
class Moved:
    query_bytes: int
    # With the pages that the node has read for other purposes meanwhile.
    node_bytes: int
    # With the catalog, the descriptions of segments and the log's changes, too.
    wire_bytes: int


def cold_query(storage: Storage) -> Moved:
    with storage.computing("cold") as compute:
        before, wire = compute.metrics(), Wire(compute.nodes[0], storage)
        _, plan = compute.run(f"EXPLAIN ANALYZE {events.tenant_sum(7)}")
        query_bytes = sum(int(count) for (line,) in plan for count in re.findall(r"bytes_remote=(\d+)", line))
        time.sleep(SETTLE_SECONDS)
        return Moved(query_bytes, moved_bytes(before, compute.metrics()), wire.received_bytes())


def busy(args: argparse.Namespace) -> Iterator[Figure]:
    with voters(args, "busy", *events.SEAL_SOON) as storage:
        events.load(storage, args.rows or ROWS)
        with storage.page_servers(1), storage.computing("writer") as writer:
            system = pgbench.bank("Quire", writer.url, args.branches)
            storage.settle()
            quiet = cold_query(storage)
            with commits.steady(storage, system):
                began, before = time.monotonic(), storage.storage_metrics()
                beside = cold_query(storage)
                rate = commits.committed(before, storage.storage_metrics()) / (time.monotonic() - began)
    yield Figure("commits a second", rate, at_least=RATE_SHARE_MIN * commits.RATE)
    for name, moved in (("quiet", quiet), ("busy", beside)):
        yield Figure(f"{name}: bytes of the query's scan", moved.query_bytes)
        yield Figure(f"{name}: bytes of all pages and filtered rows", moved.node_bytes)
        yield Figure(f"{name}: all bytes from storage", moved.wire_bytes)
    yield Figure("bytes of the query's scan, busy over quiet", ratio(beside.query_bytes, quiet.query_bytes), at_most=BYTES_RATIO_MAX)
    yield Figure("all bytes, busy over quiet", ratio(beside.wire_bytes, quiet.wire_bytes))
