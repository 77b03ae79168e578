"""The part `scans`: a scan with pushdown of pages that no node has read yet, on one page server and on four."""

import argparse
import statistics
from collections.abc import Iterator
from dataclasses import dataclass

from harness import Failed, since
from pairs import alternately
from tpch.compare import Row

from . import events
from .figures import Figure, ratio
from .nodes import Storage, seconds_of, sent_bytes, voters

SERVERS = (1, 4)
SPEED_UP_MIN = 2.5
# Storage filters only scans that a compute node cannot keep.
FORGETFUL = ("--cache-memory", "1MiB")
ROWS = 16 * events.SEGMENT_ROWS


@dataclass
class Scan:
    ms: float
    server_ms: float
    all_ms: float
    filtered_row_groups: int
    voter_bytes: int
    answer: list[Row]


def first_scan(args: argparse.Namespace, storage: Storage, servers: int) -> Scan:
    with storage.page_servers(servers, args.server_share), storage.computing("scan", flags=FORGETFUL) as compute:
        everyone = [*storage.storage, *storage.servers, *compute.nodes]
        before = storage.storage_metrics()
        with storage.limited(storage.storage, args.voter_share):
            server_seconds, all_seconds = seconds_of(storage.servers), seconds_of(everyone)
            ms, answer = compute.run(events.tenant_sum(7))
            server_seconds, all_seconds = seconds_of(storage.servers) - server_seconds, seconds_of(everyone) - all_seconds
        filtered = round(storage.server_metrics().total("quire_storage_scans_total", outcome="found"))
        now = storage.storage_metrics()
        if since(before, now, "quire_storage_term"):
            raise Failed("the voters have held an election during a scan")
        return Scan(ms, server_seconds * 1e3, all_seconds * 1e3, filtered, sent_bytes(before, now), answer)


def scans(args: argparse.Namespace) -> Iterator[Figure]:
    with voters(args, "scans", *events.SEAL_SOON, share=args.voter_share) as storage:
        events.load(storage, args.rows or ROWS)
        runs = alternately(args.repeats, SERVERS, lambda servers: first_scan(args, storage, servers))
    all_runs = [run for some in runs.values() for run in some]
    if any(run.answer != all_runs[0].answer for run in all_runs):
        raise Failed(f"the answers differ: {[run.answer for run in all_runs]}")
    ms = {servers: statistics.median(run.ms for run in some) for servers, some in runs.items()}
    for servers, some in runs.items():
        yield Figure(f"{servers} serving: ms", ms[servers])
        yield Figure(f"{servers} serving: processor ms of page servers", statistics.median(run.server_ms for run in some))
        yield Figure(f"{servers} serving: processor ms of all nodes", statistics.median(run.all_ms for run in some))
        yield Figure(f"{servers} serving: row groups filtered", min(run.filtered_row_groups for run in some), at_least=1)
    yield Figure("speed-up of four page servers", ratio(*ms.values()), at_least=SPEED_UP_MIN)
    yield Figure("bytes of pages and rows from voters", sum(run.voter_bytes for run in all_runs), at_most=0)
