"""pgbench, analytics, loads and DDL through the proxy, while storage nodes, page servers and compute nodes are killed: `make soak`.

It fails at a wrong answer or sum, at an ERROR in a node's log, and at any error of a client but 40001 or 08007 on a killed compute node.

It also fails unless memory is level: in the last third of the run, no node has over 5 % more than the most that a node in its role had
before. The roles are storage leader, follower, page server, compute node and proxy. One node of each kind is never killed, so that
restarts hide no leak. Caches, retention and history are set so small that they are full within the first third of 30 minutes.
"""

import argparse
import contextlib
import itertools
import random
import time
from collections import Counter
from collections.abc import Callable, Iterator

import harness
import pgbench
import psycopg
from elastic.stage import NODES, Stage, name
from elastic.traffic import Repeated, repeated
from harness import Connection, PageServer, Process, parts, running, start_together
from harness.checks import logged_errors, require, summary, wait_until
from storage.nodes import page_server

from .clients import PLACES, Analytics, Excuses, Loads, Migrations, Pgbench
from .levels import Levels

COMPUTE_NODES = NODES[:2]
PAGE_SERVERS = 2
PGBENCH_CLIENTS = 4
# The smallest that a page cache can be.
SMALL_CACHE = ("--cache-disk", "128MiB")
STORAGE_FLAGS = (*SMALL_CACHE, "--retention", "1m", "--history", "2m", "--seal-age", "10s")
COMPUTE_FLAGS = (*SMALL_CACHE, "--cache-memory", "64MiB", "--memory-limit", "512MiB")
# Without these pauses, loads and DDL would take the processors from the other clients.
WRITE_PAUSE_SECONDS = 2.0
WATCH_SECONDS = 0.2
SAMPLE_SECONDS = 1.0
DOWN_SECONDS_MAX = 10.0


class Killer:
    """Kills a storage node, a page server and a compute node in a random order, again and again, and restarts each."""

    def __init__(self, stage: Stage, servers: list[PageServer], observer: Connection, excuses: Excuses) -> None:
        self.stage, self.servers, self.observer, self.excuses = stage, servers, observer, excuses
        self.dice = random.Random(stage.args.seed)
        self.spared = self.dice.choice([process for process in stage.storage if process is not self.leader()])
        self.kills = Counter[str]()
        computes = [stage.computes[node] for node in COMPUTE_NODES]
        self.nodes = [*stage.storage, *servers, *computes, stage.proxy]
        self.levels = Levels({"followers": [*stage.storage], "page servers": [*servers], "compute nodes": [*computes], "proxy": [stage.proxy]})

    def leader(self) -> Process:
        """Waits for the end of an election, if there is one."""
        wait_until("a storage node leads", lambda: self.stage.storage_metrics().total("quire_storage_leader") == 1)
        return self.stage.leader()

    def turns(self) -> Iterator[Callable[[], None]]:
        kinds = [self.kill_storage_node, self.kill_page_server, self.kill_compute_node]
        return itertools.chain.from_iterable(self.dice.sample(kinds, len(kinds)) for _ in itertools.count())

    def restart(self, process: Process, kind: str) -> None:
        process.kill()
        self.kills[kind] += 1
        print(f"{time.strftime('%T', time.gmtime())} UTC: killed {process.name}, one of the {kind}", flush=True)
        # Some come back before the others have missed them.
        time.sleep(self.dice.choice((0, self.dice.uniform(0, min(DOWN_SECONDS_MAX, self.stage.args.pause / 4)))))
        process.start()

    def kill_storage_node(self) -> None:
        """Kills the leader, or a follower once the spared node leads."""
        stage, leader = self.stage, self.leader()
        follower = self.dice.choice([process for process in stage.storage if process is not self.spared])
        victim, kind = (follower, "followers") if leader is self.spared else (leader, "leaders")
        self.restart(victim, kind)

    def kill_page_server(self) -> None:
        self.restart(self.servers[0], "page servers")

    def kill_compute_node(self) -> None:
        node = COMPUTE_NODES[0]
        process = self.stage.computes[node]
        self.excuses.grant(client for [client] in self.observer.execute(PLACES, [name(node)]).fetchall())
        self.restart(process, "compute nodes")

    def watch_until(self, end: float, threads: list[Repeated]) -> None:
        while time.monotonic() < end:
            for thread in threads:
                thread.check()
            for process in self.nodes:
                process.require_running()
            self.levels.leader_pids.add(self.leader().pid)
            time.sleep(SAMPLE_SECONDS)

    def run(self, threads: list[Repeated]) -> None:
        args = self.stage.args
        due = time.monotonic()
        end = due + 60 * args.minutes
        with repeated("the sampler", self.levels.sample, SAMPLE_SECONDS):
            for kill in self.turns():
                due += self.dice.uniform(0.5, 1.5) * args.pause
                self.watch_until(min(due, end), threads)
                if due >= end:
                    return
                kill()


def load_and_kill(stage: Stage, killer: Killer, benches: list[Pgbench]) -> str:
    """Returns what the clients other than pgbench have done."""
    analytics, loads, migrations = (kind(stage, killer.excuses) for kind in (Analytics, Loads, Migrations))
    pauses = {analytics: 0.0, loads: WRITE_PAUSE_SECONDS, migrations: WRITE_PAUSE_SECONDS}
    with running(*pauses, *(bench.process for bench in benches)), contextlib.ExitStack() as stack:
        for bench in benches:
            bench.process.start()
        clients = [stack.enter_context(repeated(client.name, client.step, pause)) for client, pause in pauses.items()]
        watchers = [stack.enter_context(repeated(bench.process.name, bench.check, WATCH_SECONDS)) for bench in benches]
        killer.run([*clients, *watchers])
        for client in clients:
            client.wait_for_step()
    return ", ".join(f"{client.steps:,} steps of {client.name}" for client in clients)


def check_balances(stage: Stage, benches: list[Pgbench], before: dict[str, int]) -> int:
    """Returns the number of pgbench's transactions."""
    after = stage.bank.read_sums()
    found, acknowledged = after["rows"] - before["rows"], sum(bench.committed() for bench in benches)
    in_doubt = sum(bench.in_doubt for bench in benches)
    complaint = f"the history has {found} transactions; {acknowledged} were acknowledged, and {in_doubt} in doubt"
    require(0 < acknowledged <= found <= acknowledged + in_doubt, complaint)
    require(not (wrong := pgbench.wrong("tpcb-like", found, before, after)), f"the balances are wrong: {'; '.join(wrong)}")
    return found


def soak(args: argparse.Namespace) -> str:
    (args.logs / "clients").mkdir(exist_ok=True)
    stage = Stage(args, STORAGE_FLAGS)
    servers = [page_server(stage, f"pages-{n + 1}", args.work / f"pages-{n + 1}", SMALL_CACHE) for n in range(PAGE_SERVERS)]
    with stage, running(*servers):
        stage.prepare(with_tpch=True)
        start_together(servers)
        with stage.serving(*COMPUTE_NODES, compute_flags=COMPUTE_FLAGS):
            before, excuses = stage.bank.read_sums(), Excuses()
            benches = [Pgbench(stage, f"pgbench-{number + 1}", excuses) for number in range(PGBENCH_CLIENTS)]
            # Its session is on the compute node that is never killed, and does not disturb the proxy's balance.
            with psycopg.connect(stage.urls[COMPUTE_NODES[-1]], autocommit=True) as observer:
                killer = Killer(stage, servers, observer, excuses)
                steps = load_and_kill(stage, killer, benches)
            killer.levels.write_samples(args.logs / "memory.csv")
            transactions = check_balances(stage, benches, before)
    lines = [
        f"{args.minutes:g} minutes with seed {args.seed}: {transactions:,} transactions of pgbench, {steps}; answers and sums are right",
        f"killed: {summary(killer.kills) or 'none'}; errors on killed compute nodes: {summary(excuses.counts()) or 'none'}",
        str(killer.levels),
    ]
    faults = logged_errors(args.logs)[:10] + [f"memory grows: {role}" for role in killer.levels.growing() if not args.untimed]
    require(not faults, "\n".join([*lines, *faults]))
    return "\n".join(lines)


if __name__ == "__main__":
    parser = parts.parser("soak", __doc__)
    harness.option(parser, "minutes", 30.0, type=float)
    harness.option(parser, "pause", 120.0, type=float, help="the mean seconds between two kills")
    harness.option(parser, "seed", 1, type=int, help="of the pauses and the order of the kills")
    harness.option(parser, "scale", 0.1, type=float, help="of TPC-H")
    harness.option(parser, "branches", 2, type=int, help="pgbench's scale: 100,000 accounts each")
    harness.option(parser, "rows", 20_000, type=int, help="of each load")
    parser.add_argument("--untimed", action="store_true", help="memory may grow, as it does in a short run")
    print(harness.conduct("soak", parser.parse_args(), soak))
