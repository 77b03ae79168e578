"""TPC-H with empty caches, and the object store behind a proxy that makes it far away: `make bench WHAT=cold`."""

import argparse
import sys

import harness
from harness import Cluster
from harness.options import bind
from tpch import memory, texts
from tpch.again import Again, Recording, say
from tpch.markdown import bars
from tpch.options import tpch_options

from . import report
from .moved import Record, Watch
from .store import Store
from .summary import complete

# Until delta rows of small tables are segments, and merges are done.
SEAL_SECONDS_MAX = 300.0
# For the load, so that nobody waits for the few rows that are left over.
SEALED = ("--seal-age", "2s")
REST_SECONDS_MAX = 300.0

# Reads one page of five rows.
GREETING = "SELECT count(*) FROM region WHERE r_name <> ''"

ALONE = "each with empty caches"
IN_TURN = "one after the other"


def arguments() -> argparse.Namespace:
    parser = harness.parser("cold", __doc__)
    tpch_options(parser)
    harness.option(parser, "latency-ms", 20.0, type=float, help="before the first byte of each response of the object store")
    harness.option(parser, "mb-per-second", 200.0, type=float, help="of each connection to it")
    return parser.parse_args()


class Bench:
    def __init__(self, args: argparse.Namespace, store: Store, cluster: Cluster) -> None:
        self.args, self.store, self.cluster, self.again = args, store, cluster, Again(args.scale)
        self.version = ""

    def connect(self) -> Recording:
        return Recording(self.cluster.url, self.cluster.pids, self.args.timeout)

    def load(self) -> None:
        harness.tool(self.args.quire, "tpch", "load", "--url", self.cluster.url, "--scale", f"{self.args.scale:g}")
        sealed = self.cluster.wait_sealed(SEAL_SECONDS_MAX)
        rested = memory.rest(self.cluster.pids, REST_SECONDS_MAX)
        print(f"all rows in segments after {sealed:.0f} s, at rest after {rested:.0f} s more", file=sys.stderr, flush=True)

    def warm(self) -> list[Record]:
        print(f"warm: median of {self.args.repeats} runs", file=sys.stderr, flush=True)
        system = self.connect()
        self.version = system.version()
        results = self.again.all(system, self.args.repeats)
        system.close()
        return [result.record() for result in results]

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

    def first_run(self, number: int) -> Record:
        """On a new connection, which is made before the clock starts."""
        system = self.connect()
        watch = Watch(self.cluster, self.store.control)
        result = self.again.query(system, number, repeats=0)
        record = {"query": number, "cold_ms": result.first_ms, "answer": result.answer, "rows": result.rows} | watch.moved()
        system.close()
        say(result)
        return record | ({"problem": result.problem} if result.problem else {})

    def phase(self, title: str, what: str, each_empty: bool) -> Record:
        print(f"cold: {title}", file=sys.stderr, flush=True)
        spent, queries = 0.0, []
        for number in texts.NUMBERS:
            if each_empty or number == texts.NUMBERS[0]:
                self.restart_empty()
            before = self.store.processor_seconds()
            queries.append(self.first_run(number))
            spent += self.store.processor_seconds() - before
        return {"title": title, "what": what, "store_processor_seconds": spent, "queries": queries}

    def run(self) -> Record:
        self.load()
        warm = self.warm()
        what = "Before each query all nodes are stopped, their caches removed and the nodes started again; it runs once."
        alone = self.phase(ALONE, what, each_empty=True)
        what = "The caches are removed once; then each query runs once. What an earlier one has fetched, a later one finds."
        in_turn = self.phase(IN_TURN, what, each_empty=False)
        return {"version": self.version, "repeats": self.args.repeats, "warm": warm, "cold": [alone, in_turn]}


def measured(args: argparse.Namespace) -> Record:
    (copies := args.work / "copies").mkdir()
    store = Store(args, args.work / "s3", "--copies", copies, "--mb-per-second", args.mb_per_second)
    with store.server, store.proxy:
        # the database and this client; the object store stands for machines of its own, if there are processors for it
        bind(args.threads)
        cluster = Cluster(args.quire, args.work, args.logs, "s3://quire/cold", store.env)
        for voter in cluster.storage:
            voter.flags = SEALED
        with cluster:
            found = Bench(args, store, cluster).run()
    link = {"latency_ms": args.latency_ms, "bytes_per_second": args.mb_per_second * 1e6}
    return complete(harness.conditions("cold", args) | {"scale": args.scale, "link": link} | found)


if __name__ == "__main__":
    args = arguments()
    record = harness.conduct("cold", args, measured, is_bound=False)
    stem = args.out / f"cold-sf{args.scale:g}"
    harness.save(record, args.out, stem.name)
    stem.with_name(f"{stem.name}.md").write_text(report.report(record))
    print(bars(record))
    print(f"report: {stem}.md, .json")
    runs = [record["warm"], *(phase["queries"] for phase in record["cold"])]
    bad = sum(one["answer"] in ("wrong", "failed") for queries in runs for one in queries)
    if bad:
        print(f"{bad} answers are wrong or missing", file=sys.stderr)
    sys.exit(1 if bad else 0)
