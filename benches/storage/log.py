"""The part `log`: what a commit costs a compute node that does not read it, and what it costs the leader."""

import argparse
import contextlib
import statistics
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pgbench
import psycopg
from harness import Failed, since
from pairs import alternately
from scaling.team import Team

from . import commits
from .figures import Figure, ratio
from .nodes import Storage, seconds_of, voters
from .wire import Wire

COMMIT_BYTES_MAX = 200
# The reader asks for a snapshot about once in five commits, so it never falls behind.
READ_PAUSE_SECONDS = 0.01
NODES = 4
RATE_RATIO_MIN = 1.3


def bystander_bytes(args: argparse.Namespace, storage: Storage, system: pgbench.System) -> float:
    """All that a node receives while it reads another database, divided by the commits."""
    system.psql("CREATE DATABASE other")
    with storage.computing("reader") as reader, psycopg.connect(reader.url, dbname="other", autocommit=True) as connection:
        connection.execute("CREATE TABLE notes (id int PRIMARY KEY)")
        connection.execute("INSERT INTO notes VALUES (1)")

        def read(seconds: float) -> None:
            end = time.monotonic() + seconds
            while time.monotonic() < end:
                connection.execute("SELECT id FROM notes WHERE id = 1")
                time.sleep(READ_PAUSE_SECONDS)

        with commits.steady(storage, system):
            # It catches up first.
            read(1)
            before, wire = storage.storage_metrics(), Wire(reader.nodes[0], storage)
            read(args.duration)
            return ratio(wire.received_bytes(), commits.committed(before, storage.storage_metrics()))


def limited_run(args: argparse.Namespace, storage: Storage, team: Team, system: pgbench.System) -> tuple[float, float]:
    """The commits a second of all nodes, and the part of its quota that the leader has used."""

    def run(node: int) -> None:
        url, seconds_max = team.nodes[node].url, args.duration + pgbench.OVERTIME_SECONDS_MAX
        system.call("pgbench", *commits.SCRIPT, "--time", str(args.duration), url, timeout=seconds_max)

    leader, before = [storage.leader()], storage.storage_metrics()
    with storage.limited(leader, args.voter_share), ThreadPoolExecutor(NODES) as pool:
        began, used = time.monotonic(), seconds_of(leader)
        list(pool.map(run, range(NODES)))
        seconds, used = time.monotonic() - began, seconds_of(leader) - used
    now = storage.storage_metrics()
    if since(before, now, "quire_storage_term"):
        raise Failed("the voters have held an election, so the quota was not on the leader")
    return commits.committed(before, now) / seconds, used / seconds / args.voter_share.processors


def log(args: argparse.Namespace) -> Iterator[Figure]:
    programs = {"now": args.quire} | ({"before": args.before} if args.before else {})
    with contextlib.ExitStack() as stack:
        sides = {}
        for name, program in programs.items():
            storage = stack.enter_context(voters(args, f"log-{name}", share=args.voter_share, quire=program))
            team = stack.enter_context(storage.computing("writer", NODES))
            system = pgbench.bank("Quire", team.url, args.branches)
            sides[name] = (storage, team, system)
            bound = COMMIT_BYTES_MAX if name == "now" else None
            yield Figure(f"{name}: bytes a commit to a reader of another database", bystander_bytes(args, storage, system), at_most=bound)
            # It fills the caches.
            limited_run(args, *sides[name])
        runs = alternately(args.repeats, sides, lambda name: limited_run(args, *sides[name]))
    for name, some in runs.items():
        yield Figure(f"{name}: commits a second of {NODES} compute nodes", statistics.median(rate for rate, _ in some))
        yield Figure(f"{name}: part of its quota that the leader uses", statistics.median(used for _, used in some))
    if args.before:
        ratios = [ratio(now, before) for (now, _), (before, _) in zip(runs["now"], runs["before"], strict=True)]
        yield Figure("commits a second, now over before", statistics.median(ratios), at_least=RATE_RATIO_MIN)
