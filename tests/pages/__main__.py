"""SIGKILL of page servers in turn, under TPC-H, pgbench and compaction: `make page-kills`. Any error or wrong answer fails it."""

import argparse
import contextlib
import random
import time
from collections import Counter

import harness
import pgbench
import psycopg
from distributed.answers import Stage, local_answers
from elastic.traffic import Repeated, repeated
from harness import POLL_SECONDS, PageServer, parts, require, summary
from storage.nodes import JOBS, RUNNING_JOBS, Storage, voters

from .loads import Churn, analysis, transfers

SERVERS = 3
# Many small segments keep compaction at work.
SEAL_OFTEN = ("--seal-rows", "2000", "--seal-age", "1s")
# The compute node forgets pages, and so keeps asking for them.
FORGETFUL = ("--cache-memory", "8MiB")
WORK = {
    "pages": "quire_storage_pages_total",
    "scans": "quire_storage_scans_total",
    "seeks": "quire_storage_seeks_total",
    "uploaded bytes": "quire_storage_upload_bytes_total",
    "jobs": JOBS,
}


def kill(server: PageServer, seconds_max: float) -> Counter[str]:
    """Kills it in a job, if it gets one in time. Returns the work that it has done."""
    end = time.monotonic() + seconds_max
    while not (metrics := server.metrics()).total(RUNNING_JOBS) and time.monotonic() < end:
        time.sleep(POLL_SECONDS)
    server.kill()
    return Counter({what: round(metrics.total(name)) for what, name in (WORK | {"interrupted jobs": RUNNING_JOBS}).items()})


def kill_in_turn(args: argparse.Namespace, storage: Storage, clients: list[Repeated]) -> Counter[str]:
    dice, work = random.Random(args.seed), Counter[str]()
    for number in range(args.kills):
        server = storage.servers[number % SERVERS]
        time.sleep(dice.uniform(0, args.pause))
        work.update(kill(server, args.pause))
        # Some come back before the others have missed them.
        time.sleep(dice.choice((0, dice.uniform(0, args.pause))))
        server.start()
        for client in clients:
            client.check()
        for process in [*storage.storage, *storage.servers]:
            process.require_running()
        print(f"kill {number + 1} of {args.kills}: {server.name}", flush=True)
    for client in clients:
        client.wait_for_step()
    return work


def page_kills(args: argparse.Namespace) -> str:
    with voters(args, "nodes", *SEAL_OFTEN) as storage:
        with storage.page_servers(SERVERS), storage.computing("loads", flags=FORGETFUL) as team, contextlib.ExitStack() as stack:
            harness.tool(args.quire, "tpch", "load", "--url", team.url, "--scale", f"{args.scale:g}")
            stage, system = Stage(args, team, local_answers(team, args.scale)), pgbench.bank("Quire", team.url, args.branches)
            churn = Churn(stack.enter_context(psycopg.connect(team.url, autocommit=True)), args.rows)
            steps = {"TPC-H": analysis(stage), "pgbench": lambda: transfers(system), "churn": churn.step}
            clients = [stack.enter_context(repeated(title, step)) for title, step in steps.items()]
            work = kill_in_turn(args, storage, clients)
        # No cache can hide an object that is lost.
        with storage.page_servers(1), storage.computing("afterwards") as stage.team:
            for query in stage.answers:
                require(not (problem := stage.wrong(query)), f"Q{query}, after the kills: wrong answer: {problem}")
            churn.check(stage.team.connection)
            system.url = stage.team.url
            require(system.read_sums() == system.sums, "the balances have changed after pgbench")
    require(all(work[what] for what in ("pages", "scans", "jobs")), f"the killed servers lacked some work: {summary(work)}")
    done = ", ".join(f"{client.steps} steps of {client.name}" for client in clients)
    return f"{args.kills} kills, no error and no wrong answer in {done}\nthe killed servers: {summary(work)}"


if __name__ == "__main__":
    parser = parts.parser("page-kills", __doc__)
    harness.option(parser, "kills", 50, type=int)
    harness.option(parser, "scale", 0.1, type=float, help="of TPC-H")
    harness.option(parser, "branches", 2, type=int, help="pgbench's scale: 100,000 accounts each")
    harness.option(parser, "rows", 20_000, type=int, help="of each load into the table that is compacted")
    harness.option(parser, "pause", 3.0, type=float, help="the most seconds before a kill, and before the restart")
    harness.option(parser, "seed", 1, type=int, help="of the pauses")
    harness.option(parser, "timeout", 120.0, type=float, help="seconds after which a query has failed")
    print(harness.conduct("page-kills", parser.parse_args(), page_kills))
