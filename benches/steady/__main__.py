"""Steady updates against real processes, then their archive behind a slow proxy: `make bench WHAT=steady`.

The two parts can run apart: `--only load --data DIR` now, `--only archive --data DIR` later.
"""

import argparse
import dataclasses
import json
import pathlib
import re
import shutil
import sys
import time

import harness
from cold.store import Store
from harness import STORAGE_NODES, Cluster, Failed, Process, output, page, postgres_programs, psql, s3, wait_until
from pgbench import figure
from tpch import memory
from tpch.summary import Record

from .level import MIB, Series, disk_bytes

STORE = "s3://quire/steady"
# What the load leaves for the second part, in the folder of the data.
LOADED = "loaded.json"

ROWS = 100_000
CLIENTS = 8
TABLE = f"""CREATE TABLE counters (id int PRIMARY KEY, n bigint, filler text);
INSERT INTO counters SELECT i, 0, md5(i::text) FROM generate_series(1, {ROWS}) g(i)"""
UPDATE = f"\\set id random(1, {ROWS})\nUPDATE counters SET n = n + 1 WHERE id = :id;\n"
SUM = "SELECT sum(n) FROM counters"

SAMPLE_SECONDS = 2.0
# The smallest that a page cache can be.
CACHE_BYTES = 128 * MIB
# So many times are noted, and the last ones are read later. In 30 minutes they are a minute apart, so that one of those
# is shortly before a checkpoint, where most has to be read.
POINTS_NOTED = 30
POINTS_READ = 5
RESTORE_SECONDS_MAX = 30.0
AS_OF_SECONDS_MAX = 10.0
COMMAND_SECONDS_MAX = 600.0


def arguments() -> argparse.Namespace:
    parser = harness.parser("steady", __doc__, out="reports/bench")
    harness.option(parser, "minutes", 30.0, type=float, help="of updates")
    harness.option(parser, "rate", 1000, type=int, help="updates a second, each a commit")
    harness.option(parser, "latency-ms", 20.0, type=float, help="added to each request when the archive is read")
    harness.option(parser, "only", None, choices=["load", "archive"], help="one of the two parts; needs --data")
    harness.option(parser, "data", None, type=pathlib.Path, help="a folder for bucket and nodes, which is kept")
    args = parser.parse_args()
    if args.only and not args.data:
        parser.error("--only needs --data")
    return args


def sizes(cluster: Cluster) -> dict[str, int]:
    """What each node takes now."""
    found = {}
    for name, pid in cluster.pids.items():
        if "RssAnon" not in (status := memory.fields(pid)):
            raise Failed(f"{name} has ended")
        found[f"{name} memory"] = status["RssAnon"]
    for node in STORAGE_NODES:
        found[f"storage {node} disk"] = disk_bytes(cluster.data_dir(node) / "log")
        found[f"storage {node} page cache"] = disk_bytes(cluster.data_dir(node) / "pages")
    return found | {"compute page cache": disk_bytes(cluster.cache_dir(0))}


def point(cluster: Cluster) -> Record:
    """A time, and between which numbers the updates were then."""
    least, at, most = psql(cluster.url, SUM, "SELECT clock_timestamp()", SUM)
    # A commit has its time before it can be seen: at most one of each client is on its way.
    return {"at": at, "least": int(least), "most": int(most) + CLIENTS}


def update(args: argparse.Namespace, cluster: Cluster) -> Record:
    """Runs the updates, and samples the nodes meanwhile."""
    script, seconds = args.data / "update.sql", round(60 * args.minutes)
    script.write_text(UPDATE)
    command = [postgres_programs("pgbench") / "pgbench", "-n", "-f", script, "-M", "prepared", "-c", CLIENTS]
    command += ["-R", args.rate, "-T", seconds, "-P", 60, "--max-tries=100", cluster.url]
    pgbench = Process("pgbench", args.logs / "pgbench.log", command)
    samples: list[dict[str, int]] = []
    points: list[Record] = []
    with pgbench:
        began = time.monotonic()
        while pgbench.runs():
            samples.append(sizes(cluster))
            if len(points) + 1 < POINTS_NOTED * min(1.0, (time.monotonic() - began) / seconds):
                points.append(point(cluster))
            time.sleep(max(0.0, began + len(samples) * SAMPLE_SECONDS - time.monotonic()))
        commits = figure(pgbench.ends(0), "transactions")
    points.append(point(cluster))
    if points[-1]["least"] != commits:
        raise Failed(f"{commits} updates were acknowledged, and the table has {points[-1]['least']}")
    series = [
        Series(name, [sample[name] for sample in samples], CACHE_BYTES if name.endswith("cache") else None)
        for name in samples[0]
    ]
    shown = [dataclasses.asdict(one) for one in series]
    return {"seconds": seconds, "commits": commits, "points": points[-POINTS_READ:], "series": shown}


def archived(args: argparse.Namespace, cluster: Cluster) -> Record:
    """The leader's status, once the archive has all that was committed."""
    found: Record = {}

    def is_archived() -> bool:
        said = output(args.quire, "admin", "status", "--format", "json", "--storage", cluster.storage_addresses)
        found.update(next((node["status"] for node in json.loads(said)["nodes"] if node["role"] == "leader"), {}))
        return bool(found) and found["archived_lsn"] == found["applied_lsn"]

    wait_until("the archive has all commits", is_archived, COMMAND_SECONDS_MAX, 0.2)
    return found


def load(args: argparse.Namespace) -> None:
    if (args.data / "s3").exists():
        raise Failed(f"{args.data} has a bucket already")
    server, cache = s3.Server(args.data / "s3", args.logs / "s3.log"), ("--cache-disk", str(CACHE_BYTES))
    cluster = Cluster(args.quire, args.data, args.logs, STORE, s3.environment(server.address), storage_flags=cache, compute_flags=cache)
    with server, cluster:
        psql(cluster.url, TABLE)
        found = update(args, cluster)
        status = archived(args, cluster)
    found |= {"log": status["log_id"], "lsn": status["archived_lsn"], "port": cluster.port}
    (args.data / LOADED).write_text(json.dumps(found))


def as_of(cluster: Cluster, wanted: Record) -> float:
    """Seconds of the first read of an earlier point."""
    began = time.monotonic()
    found = int(psql(cluster.url, f"SET quire.as_of = '{wanted['at']}'", SUM)[0])
    if not wanted["least"] <= found <= wanted["most"]:
        raise Failed(f"{found} updates as of {wanted}")
    return time.monotonic() - began


def restore(args: argparse.Namespace, loaded: Record, env: dict[str, str]) -> float:
    """Seconds of a restore of everything."""
    into = args.data / "restored"
    shutil.rmtree(into, ignore_errors=True)
    began = time.monotonic()
    said = output(args.quire, "restore", "--from", STORE, "--data-dir", into, "--log-name", loaded["log"], env=env)
    seconds = time.monotonic() - began
    reached = re.search(r"LSN (\d+)", said)
    if not reached or int(reached[1]) < loaded["lsn"]:
        raise Failed(f"LSN {loaded['lsn']} was archived, and the restore says: {said}")
    return seconds


def read_archive(args: argparse.Namespace, loaded: Record) -> Record:
    store, logs = Store(args, args.data / "s3"), args.logs / "again"
    logs.mkdir(exist_ok=True)
    # However long ago the load was, its points are not given up.
    cluster = Cluster(args.quire, args.data, logs, STORE, store.env, storage_flags=("--history", "365d"), port=loaded["port"])
    cluster.empty_caches()
    with store.server, store.proxy:
        restored = restore(args, loaded, store.env)
        requests = json.loads(page(f"{store.control}/stats"))["requests"]
        with cluster:
            points = [as_of(cluster, wanted) for wanted in loaded["points"]]
    return {"restore_seconds": restored, "restore_requests": requests, "as_of_seconds": points}


def measured(args: argparse.Namespace) -> Record:
    args.data = (args.data or args.work).resolve()
    args.data.mkdir(parents=True, exist_ok=True)
    if args.only != "archive":
        load(args)
    if not (args.data / LOADED).exists():
        raise Failed(f"{args.data} has no finished load")
    loaded: Record = json.loads((args.data / LOADED).read_text())
    return harness.conditions("steady", args) | loaded | ({} if args.only == "load" else read_archive(args, loaded))


if __name__ == "__main__":
    args = arguments()
    record = harness.conduct("steady", args, measured)
    series = [Series(**one) for one in record["series"]]
    print(f"{record['commits']} commits in {record['seconds']} s; peaks of each third of that time, in MiB:")
    print("\n".join(one.line() for one in series))
    missed = any(one.verdict() == "GROWS" for one in series)
    if "restore_seconds" in record:
        restored, points = record["restore_seconds"], record["as_of_seconds"]
        print(f"restore: {restored:.1f} s (at most {RESTORE_SECONDS_MAX:.0f}), requests: {record['restore_requests']}")
        print(f"as_of: {', '.join(f'{seconds:.1f}' for seconds in points)} s (at most {AS_OF_SECONDS_MAX:.0f})")
        missed |= restored > RESTORE_SECONDS_MAX or max(points) > AS_OF_SECONDS_MAX
    print(f"samples: {harness.save(record, args.out, 'steady')}")
    sys.exit(1 if missed else 0)
