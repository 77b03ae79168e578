"""A steady load through the proxy, while compute goes from one node to three, to one, to none and to one; and its plot.

The sessions stay connected all the time, and an error in one ends the demo. KEEP=1 keeps the data.
"""

import argparse
import contextlib
import http.client
import random
import threading
import time
from collections.abc import Callable

import harness
import pgbench
from harness import Connection, Failed, milliseconds, parts, wait_until

from . import plot
from .stage import NODES, Stage
from .traffic import Repeated, analysis, repeated

CLIENTS = 11
# Clients think between their transactions, so that two processors are not the limit.
THINK_SECONDS = 0.05
ANALYST_THINK_SECONDS = 0.25
LOOK_SECONDS = 0.2
SLEEP_AFTER = "3s"
TPCB = (
    "UPDATE pgbench_accounts SET abalance = abalance + %(delta)s WHERE aid = %(aid)s",
    "SELECT abalance FROM pgbench_accounts WHERE aid = %(aid)s",
    "UPDATE pgbench_tellers SET tbalance = tbalance + %(delta)s WHERE tid = %(tid)s",
    "UPDATE pgbench_branches SET bbalance = bbalance + %(delta)s WHERE bid = %(bid)s",
    "INSERT INTO pgbench_history VALUES (%(tid)s, %(bid)s, %(aid)s, %(delta)s, now())",
)


def transfer(connection: Connection, branches: int) -> Callable[[], None]:
    """pgbench's transaction. pgbench itself cannot rest while it stays connected."""

    def step() -> None:
        ends = {"aid": 100_000 * branches, "tid": 10 * branches, "bid": branches, "delta": 5000}
        values = {key: random.randint(1, end) for key, end in ends.items()}
        with connection.transaction():
            for statement in TPCB:
                connection.execute(statement, values, prepare=True)

    return step


def sessions_on(stage: Stage, node: int) -> int | None:
    """None if the node does not run. A view would do, but its query would keep compute awake."""
    try:
        return round(stage.computes[node].metrics().total("quire_pg_connections"))
    except (OSError, http.client.HTTPException):
        return None


class Demo:
    def __init__(self, stage: Stage) -> None:
        self.stage, self.run, self.began = stage, plot.Run(), time.monotonic()
        self.is_busy = threading.Event()
        self.threads: list[Repeated] = []

    def now(self) -> float:
        return time.monotonic() - self.began

    def recorded(self, step: Callable[[], None], into: list[plot.Point]) -> Callable[[], None]:
        def run() -> None:
            if self.is_busy.is_set():
                took = milliseconds(step)
                into.append((self.now(), took))

        return run

    def look(self) -> None:
        self.run.sessions.append((self.now(), [sessions_on(self.stage, node) for node in NODES]))

    def say(self, event: str) -> None:
        self.run.events.append((self.now(), event))
        print(f"{self.now():4.0f} s  {event}", flush=True)

    def hold(self, seconds: float) -> None:
        time.sleep(seconds)
        for thread in self.threads:
            thread.check()

    def play(self, seconds: int) -> None:
        self.is_busy.set()
        self.say("one node")
        self.hold(seconds)
        self.say("two more start")
        self.stage.add(*NODES[1:])
        self.hold(seconds * 1.5)
        self.say("two get SIGTERM")
        self.stage.remove(*NODES[1:])
        self.hold(seconds)
        self.is_busy.clear()
        self.say("idle")
        wait_until("the proxy stops the idle node", lambda: not self.stage.is_awake())
        self.say("no node")
        self.hold(seconds * 0.7)
        self.run.woken = self.now()
        self.say("clients go on")
        self.is_busy.set()
        self.hold(seconds)

    def with_clients(self) -> plot.Run:
        args = self.stage.args
        with contextlib.ExitStack() as stack:
            analyst, *others = (stack.enter_context(self.stage.connect()) for _ in range(CLIENTS + 1))
            step = self.recorded(analysis(analyst, args.scale), self.run.queries)
            self.began = time.monotonic()
            self.threads.append(stack.enter_context(repeated("the analytical client", step, ANALYST_THINK_SECONDS)))
            for number, connection in enumerate(others):
                step = self.recorded(transfer(connection, args.branches), self.run.transactions)
                self.threads.append(stack.enter_context(repeated(f"client {number}", step, THINK_SECONDS)))
            self.threads.append(stack.enter_context(repeated("/metrics", self.look, LOOK_SECONDS)))
            self.play(args.seconds)
            self.run.seconds = self.now()
        return self.run


def show(args: argparse.Namespace) -> None:
    with Stage(args) as stage:
        stage.prepare(with_tpch=True)
        with stage.serving(sleep_after=SLEEP_AFTER):
            print(f"console: http://{stage.proxy.http}/console/ (user quire, no password)\npsql '{stage.proxy_url}'", flush=True)
            bank = pgbench.bank("the proxy", stage.proxy_url, args.branches)
            run = Demo(stage).with_clients()
            if wrong := pgbench.wrong("tpcb-like", len(run.transactions), bank.sums, bank.read_sums()):
                raise Failed(f"the balances are wrong: {'; '.join(wrong)}")
    report = args.out.resolve() / "report.html"
    report.write_text(plot.report(run, CLIENTS, args.scale))
    print(f"{len(run.transactions):,} transactions and {len(run.queries):,} queries, no error\nreport: {report}")


if __name__ == "__main__":
    parser = parts.parser("elastic-demo", __doc__)
    harness.option(parser, "scale", 0.1, type=float, help="of TPC-H")
    harness.option(parser, "branches", 10, type=int, help="pgbench's scale: 100,000 accounts each")
    harness.option(parser, "seconds", 10, type=int, help="of each phase")
    harness.conduct("elastic-demo", parser.parse_args(), show, is_bound=False)
