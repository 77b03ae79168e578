"""Large transactions over slow links between storage nodes, while others commit: `make bench WHAT=links`."""

import argparse
import base64
import contextlib
import multiprocessing
import os
import pathlib
import sys
import time
from collections.abc import Callable, Iterator
from typing import Any

import harness
import psycopg
from harness import STORAGE_NODES, Cluster, Failed, Process, free_ports

from .commits import commit

PROXY = pathlib.Path(__file__).with_name("slow_links.py")
# The longest time in which nobody's commit is acknowledged.
GAP_SECONDS_MAX = 2.0
# One transaction of 43 MB.
INSERTS, INSERT_BYTES = 11, 3_900_000
DELETED_ROWS = 5_000_000
# Others commit before and after, too.
AROUND_SECONDS = 2.0


@contextlib.contextmanager
def linked(args: argparse.Namespace) -> Iterator[Cluster]:
    """A cluster whose storage nodes reach each other over slow links."""
    first = free_ports(len(STORAGE_NODES))
    cluster = Cluster(args.quire, args.work, args.logs, dialled_port=first)
    links = [f"{first + number}={voter.port}" for number, voter in enumerate(cluster.storage)]
    with Process("links", args.logs / "links.log", [sys.executable, PROXY, "--mb-per-second", args.link_mb_per_second, *links]), cluster:
        yield cluster


def beside_others(cluster: Cluster, what: str, transaction: Callable[[Any], None]) -> dict[str, Any]:
    ours, theirs = multiprocessing.Pipe()
    others = multiprocessing.get_context("spawn").Process(target=commit, args=(cluster.url, theirs), daemon=True)
    with psycopg.connect(cluster.url, autocommit=True) as session:
        others.start()
        theirs.close()
        time.sleep(AROUND_SECONDS)
        began = time.perf_counter()
        transaction(session)
        seconds = time.perf_counter() - began
        time.sleep(AROUND_SECONDS)
    ours.send(True)
    commits, gap = ours.recv()
    others.join()
    verdict = "met" if gap <= GAP_SECONDS_MAX else "MISSED"
    print(f"{what}: {seconds:.1f} s; {commits} commits of others meanwhile, longest gap {gap:.2f} s: {verdict}", flush=True)
    return {"what": what, "seconds": seconds, "commits": commits, "gap_seconds": gap}


def insert_block(session: Any) -> None:
    session.execute("BEGIN")
    for number in range(INSERTS):
        # Nothing makes it smaller on its way.
        filler = base64.b64encode(os.urandom(INSERT_BYTES * 3 // 4)).decode()
        session.execute("INSERT INTO large VALUES (%s, %s)", [number, filler])
    session.execute("COMMIT")


def delete_rows(session: Any) -> None:
    deleted = session.execute("DELETE FROM many").rowcount
    if deleted != DELETED_ROWS:
        raise Failed(f"{deleted} rows were deleted, not {DELETED_ROWS}")


def measured(args: argparse.Namespace) -> dict[str, Any]:
    with linked(args) as cluster:
        with psycopg.connect(cluster.url, autocommit=True) as session:
            session.execute("CREATE TABLE small (id int); CREATE TABLE large (id int PRIMARY KEY, filler text)")
            session.execute(f"CREATE TABLE many AS SELECT i AS id FROM generate_series(1, {DELETED_ROWS}) AS s(i)")
        found = [
            beside_others(cluster, f"a block of {INSERTS * INSERT_BYTES / 1e6:.0f} MB", insert_block),
            beside_others(cluster, f"a DELETE of {DELETED_ROWS / 1e6:.0f} million rows", delete_rows),
        ]
    return harness.conditions("links", args) | {"mb_per_second": args.link_mb_per_second, "transactions": found}


if __name__ == "__main__":
    parser = harness.parser("links", __doc__)
    harness.option(parser, "link-mb-per-second", 60.0, type=float, help="of each way to a storage node, and from it")
    args = parser.parse_args()
    record = harness.conduct("links", args, measured)
    harness.save(record, args.out, "links")
    sys.exit(0 if all(one["gap_seconds"] <= GAP_SECONDS_MAX for one in record["transactions"]) else 1)
