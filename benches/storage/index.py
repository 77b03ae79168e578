"""The part `index`: the time from CREATE INDEX until all segments store it, with one worker and with four."""

import argparse
import time
from collections.abc import Generator, Iterator

from harness import Failed, Process, since, wait_until
from scaling.team import Team

from . import events
from .figures import Figure, ratio
from .nodes import JOBS, Storage, seconds_of, sent_bytes, voters
from .scans import ROWS, SERVERS, SPEED_UP_MIN

LEADER_SHARE_MAX = 0.05
# Each question costs the leader a snapshot.
ASK_SECONDS = 0.25
# Long enough for the kernel's ticks of 10 ms to show what heartbeats cost.
IDLE_SECONDS = 5.0


def is_stored(compute: Team) -> bool:
    time.sleep(ASK_SECONDS)
    return compute.connection.execute("SELECT quire_unindexed_rows('events')").fetchone() == (0,)


def idle_share(storage: Storage, compute: Team) -> float:
    """The processors that the leader uses without jobs: for heartbeats, and for our questions."""
    leader = [storage.leader()]
    began, before = time.monotonic(), seconds_of(leader)
    while time.monotonic() - began < IDLE_SECONDS:
        is_stored(compute)
    return (seconds_of(leader) - before) / (time.monotonic() - began)


def stored(args: argparse.Namespace, storage: Storage, compute: Team) -> Generator[Figure, None, float]:
    """Returns the seconds."""
    idle, before = idle_share(storage, compute), storage.storage_metrics()
    groups: list[list[Process]] = [[storage.leader()], [*storage.servers], [*storage.storage, *storage.servers, *compute.nodes]]
    began, used = time.monotonic(), [seconds_of(group) for group in groups]
    compute.connection.execute(events.INDEX)
    wait_until("the index is stored", lambda: is_stored(compute), args.timeout, pause_seconds=0)
    seconds = time.monotonic() - began
    leader, workers, everyone = (seconds_of(group) - then for group, then in zip(groups, used, strict=True))
    now, title = storage.storage_metrics(), f"{len(storage.servers)} working"
    if since(before, now, "quire_storage_term"):
        raise Failed("the voters have held an election while the index was stored")
    yield Figure(f"{title}: seconds", seconds)
    yield Figure(f"{title}: jobs done by page servers", storage.server_metrics().total(JOBS, outcome="done"), at_least=1)
    yield Figure(f"{title}: processor seconds of page servers", workers)
    yield Figure(f"{title}: processor seconds of all nodes", everyone)
    yield Figure(f"{title}: the leader's processor time over the workers'", ratio(leader, workers))
    yield Figure(f"{title}: the same, less what an idle leader uses", ratio(leader - idle * seconds, workers), at_most=LEADER_SHARE_MAX)
    yield Figure(f"{title}: bytes of pages and rows from voters", sent_bytes(before, now), at_most=0)
    yield Figure(f"{title}: peak MiB of a worker", storage.server_peak_mib(), at_most=args.job_mib)
    return seconds


def index(args: argparse.Namespace) -> Iterator[Figure]:
    seconds = []
    for servers in SERVERS:
        # A new table each time, because segments keep the runs of a dropped index.
        with voters(args, f"index-{servers}", *events.SEAL_SOON, share=args.voter_share) as storage:
            events.load(storage, args.rows or ROWS)
            with (
                storage.page_servers(servers, args.server_share, ["--job-memory", f"{args.job_mib}MiB"]),
                storage.computing("index") as compute,
                storage.limited(storage.storage, args.voter_share),
            ):
                seconds.append((yield from stored(args, storage, compute)))
    yield Figure("speed-up of four workers", ratio(*seconds), at_least=SPEED_UP_MIN)
