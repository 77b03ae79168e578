"""The part `ingest`: a job loads arriving files exactly once, while the compute nodes that run its COPY are killed and paused."""

import argparse
import concurrent.futures
import contextlib
import gzip
import itertools
import random
import time
from collections import Counter

import harness
import psycopg
from harness import Cluster, Compute, Connection, expect, require, row, summary, wait_until

from .places import BUCKET_URL, Place, connect, places

NODES = 3
FILE_ROWS = 50
# The store answers so late that a COPY lasts long enough to be hit.
LATENCY_MS = 100
# A fault comes at most so long after a COPY has been seen to run. This covers its listing, its reads and, of few files, its commit.
AIM_SECONDS_MAX = 0.5
# Other nodes take over a job after 2 s.
PAUSE_SECONDS = (0.5, 6.0)
# A fault misses if its COPY ends first.
ATTEMPTS_FOR_EACH_FAULT = 5
LOAD = f"COPY arrived FROM '{BUCKET_URL}in/*.csv.gz' (FORMAT csv, HEADER, SKIP_LOADED)"
RUNNING = """
SELECT pid, node FROM pg_stat_activity a JOIN quire_sessions USING (pid)
WHERE a.application_name = 'pg_cron' AND a.state = 'active' AND a.query LIKE 'COPY arrived%'
"""
WRONG_FILES = f"""
SELECT file, count(*) FROM arrived GROUP BY file HAVING count(*) <> {FILE_ROWS} OR count(DISTINCT line) <> {FILE_ROWS} ORDER BY file LIMIT 5
"""


def add_options(parser: argparse.ArgumentParser, files: int, kills: int, pauses: int) -> None:
    harness.option(parser, "arrivals", files, type=int, help="the files that the part ingest loads")
    harness.option(parser, "kills", kills, type=int, help="of compute nodes in a COPY")
    harness.option(parser, "pauses", pauses, type=int, help="of compute nodes in a COPY")
    harness.option(parser, "seed", 1, type=int, help="of the order and the moments of these faults, and of the files' names")


class Ingestion:
    def __init__(self, cluster: Cluster, place: Place, dice: random.Random, files: int) -> None:
        self.cluster, self.place, self.dice = cluster, place, dice
        # Files do not arrive in the order of their names.
        self.waiting = dice.sample(range(files), files)
        self.arrived = 0

    def observer(self) -> Connection:
        """A new session, since the node of an earlier one may have been killed."""
        return connect(self.cluster.url)

    def deliver(self, count: int) -> None:
        numbers, self.waiting = self.waiting[:count], self.waiting[count:]
        texts = {number: "file,line\n" + "".join(f"{number},{line}\n" for line in range(FILE_ROWS)) for number in numbers}
        self.place.put_all({f"in/{number}.csv.gz": gzip.compress(text.encode()) for number, text in texts.items()})
        self.arrived += len(numbers)

    def lacks_files(self, quire: Connection) -> bool:
        return bool(row(quire, "SELECT count(DISTINCT file) FROM arrived")[0] < self.arrived)

    def wait_loaded(self) -> None:
        with self.observer() as quire:
            wait_until(f"{self.arrived} files are loaded", lambda: not self.lacks_files(quire), details=lambda: summary(outcomes(quire)))
            expect("files that are not there exactly once", quire.execute(WRONG_FILES).fetchall(), [])

    def aim(self, delay_seconds: float) -> tuple[int, Compute] | None:
        """The session and the node of a COPY that runs at this moment, and has files to load."""
        with self.observer() as quire:
            wait_until("a COPY runs", lambda: quire.execute(RUNNING).fetchall(), pause_seconds=0.01, details=lambda: summary(outcomes(quire)))
            time.sleep(delay_seconds)
            if not self.lacks_files(quire) or not (found := quire.execute(RUNNING).fetchone()):
                return None
        return found[0], next(node for node in self.cluster.computes if node.name == found[1])

    def strike(self, fault: str, attempt: int) -> bool:
        """Returns whether the fault has hit a COPY. Later attempts come earlier in it."""
        target = self.aim(self.dice.uniform(0, AIM_SECONDS_MAX) / (1 + attempt))
        if target is None:
            return False
        pid, node = target
        if fault == "pause":
            with node.paused():
                time.sleep(self.dice.uniform(*PAUSE_SECONDS))
            return True
        node.kill()
        node.start()
        # Only the record of the run proves that the kill came before the COPY's end. After a commit its message is COMMIT.
        last_run = "SELECT end_time, return_message FROM cron.job_run_details WHERE job_pid = %s ORDER BY runid DESC LIMIT 1"
        with self.observer() as quire:
            wait_until("the run has ended", lambda: all(end for end, _ in quire.execute(last_run, [pid])))
            return all(message in ("server restarted", "COMMIT") for _, message in quire.execute(last_run, [pid]))


def outcomes(quire: Connection) -> Counter[str]:
    runs = quire.execute("SELECT status, return_message FROM cron.job_run_details")
    return Counter(f"{status} ({message})" if status == "failed" else status for status, message in runs)


def race(ingestion: Ingestion) -> None:
    """Each node loads the same new files at once. The losers may wait or fail, but load nothing."""

    def load(url: str) -> None:
        with connect(url) as quire, contextlib.suppress(psycopg.errors.SerializationFailure):
            quire.execute(LOAD)

    ingestion.deliver(len(ingestion.waiting))
    with concurrent.futures.ThreadPoolExecutor() as pool:
        list(pool.map(load, ingestion.cluster.urls))


def ingest(args: argparse.Namespace) -> str:
    dice = random.Random(args.seed)
    faults = dice.sample(["kill", "pause"], args.kills + args.pauses, counts=[args.kills, args.pauses])
    require(args.arrivals >= 10 * (len(faults) + 1), "--arrivals is at least ten for each fault, and ten more")
    with places(args, LATENCY_MS) as lake:
        flags = harness.lake_flags(args.work / "lake.toml", lake.locations())
        cluster = Cluster(args.quire, args.work, args.logs, env=lake.store.env, compute_nodes=NODES, storage_flags=flags, storage_nodes=1)
        for node in cluster.computes:
            node.flags = ("--node-name", node.name)
        ingestion = Ingestion(cluster, lake.bucket, dice, args.arrivals)
        with cluster:
            with ingestion.observer() as quire:
                harness.create_server(quire, lake.bucket.name)
                quire.execute("CREATE EXTENSION pg_cron; CREATE ROLE loader LOGIN; CREATE TABLE arrived (file int, line int)")
                quire.execute("ALTER TABLE arrived OWNER TO loader; GRANT USAGE ON SCHEMA cron TO loader")
                quire.execute("GRANT CREATE ON SCHEMA public TO loader")
                quire.execute(f"GRANT USAGE ON FOREIGN SERVER {lake.bucket.name} TO loader")
            with connect(cluster.url, user="loader") as loader:
                row(loader, "SELECT cron.schedule('ingest', '1 seconds', %s)", LOAD)
            for done, fault in enumerate(faults):
                for attempt in itertools.count():
                    require(attempt < ATTEMPTS_FOR_EACH_FAULT, f"{attempt} attempts at a {fault} have missed the COPY")
                    # Two shares stay for the attempts that miss and for the race.
                    ingestion.deliver(len(ingestion.waiting) // (len(faults) - done + 2))
                    if ingestion.strike(fault, attempt):
                        break
                print(f"    {fault} {done + 1} of {len(faults)}, after {ingestion.arrived} files", flush=True)
                # Otherwise the next fault hits the run that makes up for this one.
                if dice.random() < 0.5:
                    ingestion.wait_loaded()
            ingestion.wait_loaded()
            race(ingestion)
            ingestion.wait_loaded()
            with ingestion.observer() as quire:
                expect("the rows of one more COPY", quire.execute(LOAD).rowcount, 0)
                expect("the rows", row(quire, "SELECT count(*) FROM arrived"), (args.arrivals * FILE_ROWS,))
                runs = summary(outcomes(quire))
    return f"{args.arrivals} files are loaded once each, under {args.kills} kills and {args.pauses} pauses in a COPY; runs: {runs}"
