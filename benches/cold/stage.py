"""What all parts work on: a cluster with TPC-H, whose object store is far away."""

import argparse
import statistics
import sys

import harness
from harness import QUIET, UNMETERED, Cluster, require
from tpch import memory, texts
from tpch.again import Again, Recording
from tpch.measure import Result
from tpch.summary import Record

from .moved import processor_seconds, roles
from .store import Store

# Until delta rows of small tables are segments, and merges are done.
SEAL_SECONDS_MAX = 300.0
# For the load, so that nobody waits for the few rows that are left over.
SEALED = ("--seal-age", "2s")
REST_SECONDS_MAX = 300.0
# The second run of a query may still read pages that the first one has skipped.
WARMING_RUNS = 2

# Reads one page of five rows.
GREETING = "SELECT count(*) FROM region WHERE r_name <> ''"


def tell(text: str) -> None:
    print(text, file=sys.stderr, flush=True)


class Stage:
    def __init__(self, args: argparse.Namespace, store: Store) -> None:
        self.args, self.store, self.again = args, store, Again(args.scale)
        self.cluster = Cluster(args.quire, args.work, args.logs, "s3://quire/cold", store.env | QUIET | UNMETERED)
        for voter in self.cluster.storage:
            voter.flags = SEALED

    def connect(self, url: str = "") -> Recording:
        return Recording(url or self.cluster.url, self.cluster.pids, self.args.timeout)

    def load(self) -> None:
        harness.tool(self.args.quire, "tpch", "load", "--url", self.cluster.url, "--scale", f"{self.args.scale:g}")
        sealed = self.cluster.wait_sealed(SEAL_SECONDS_MAX)
        rested = memory.rest(self.cluster.pids, REST_SECONDS_MAX)
        tell(f"all rows in segments after {sealed:.0f} s, at rest after {rested:.0f} s more")

    def restart_empty(self) -> None:
        """Nodes with empty caches, which have connections to each other and to the object store as in a cluster that runs."""
        self.cluster.stop()
        self.cluster.empty_caches()
        for voter in self.cluster.storage:
            voter.flags = ()
        self.cluster.start()
        system = self.connect()
        system.run(GREETING)
        system.close()

    def answer(self, system: Recording, number: int) -> Result:
        """One run of a query whose answer must be right."""
        result = self.again.query(system, number, repeats=0)
        require(not result.bad, f"Q{number}: {result.answer}: {result.problem}")
        return result

    def warm_up(self, system: Recording) -> None:
        for number in [*texts.NUMBERS] * WARMING_RUNS:
            self.answer(system, number)

    def warm(self) -> Record:
        """The 22 queries in rounds. A query's time is its median, and its processor seconds are its mean."""
        system, pids, repeats = self.connect(), roles(self.cluster), self.args.repeats
        self.warm_up(system)
        queries: list[Record] = [{"query": n, "times_ms": [], "processor_seconds": dict.fromkeys(pids, 0.0)} for n in texts.NUMBERS]
        before = processor_seconds(pids)
        for one in queries * repeats:
            result = self.answer(system, one["query"])
            now = processor_seconds(pids)
            one["times_ms"].append(result.first_ms)
            one |= {"ms": statistics.median(one["times_ms"]), "answer": result.answer}
            for role in pids:
                one["processor_seconds"][role] += (now[role] - before[role]) / repeats
            before = now
        version = system.version()
        system.close()
        return {"version": version, "queries": queries}
