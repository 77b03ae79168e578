"""The part `busy`: the bytes that a selective query moves to a new compute node, on a quiet log and beside commits."""

import argparse
import time
from collections.abc import Iterator
from dataclasses import dataclass

from cluster import Unfit
from scaling.parts import SETTLE_SECONDS
from scaling.team import moved_bytes
from tpch.compare import Row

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
    # With the catalog, the descriptions of segments and the log's changes.
    wire_bytes: int
    answer: list[Row]


def cold_query(storage: Storage) -> Moved:
    with storage.computing("cold") as compute:
        before, wire = compute.metrics(), Wire(compute.nodes[0], storage)
        _, answer = compute.run(events.tenant_sum(7))
        time.sleep(SETTLE_SECONDS)
        return Moved(moved_bytes(before, compute.metrics()), wire.received_bytes(), answer)


def busy(args: argparse.Namespace) -> Iterator[Figure]:
    with voters(args, "busy", *events.SEAL_SOON) as storage:
        events.load(storage, args.rows or ROWS)
        with storage.page_servers(1), storage.computing("writer") as writer:
            system = commits.bank(writer.url, args.branches)
            storage.settle()
            quiet = cold_query(storage)
            with commits.steady(storage, system):
                began, before = time.monotonic(), storage.storage_metrics()
                beside = cold_query(storage)
                rate = commits.committed(before, storage.storage_metrics()) / (time.monotonic() - began)
    if beside.answer != quiet.answer:
        raise Unfit(f"the answers differ: {quiet.answer} and {beside.answer}")
    yield Figure("commits a second", rate, at_least=RATE_SHARE_MIN * commits.RATE)
    for name, moved in (("quiet", quiet), ("busy", beside)):
        yield Figure(f"{name}: bytes of pages and filtered rows", moved.query_bytes)
        yield Figure(f"{name}: all bytes from storage", moved.wire_bytes)
    yield Figure("pages and filtered rows, busy over quiet", ratio(beside.query_bytes, quiet.query_bytes), at_most=BYTES_RATIO_MAX)
    yield Figure("all bytes, busy over quiet", ratio(beside.wire_bytes, quiet.wire_bytes))
