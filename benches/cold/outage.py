"""The part `outage`: small commits and warm queries while the object store is down."""

import contextlib
import math
import time
from concurrent.futures import ThreadPoolExecutor

import pgbench
from harness import Failed, expect, output, psql
from tpch.summary import Record

from .stage import SEAL_SECONDS_MAX, Stage, tell

CLIENTS = 16
# Each run of pgbench gives one rate.
SLICE_SECONDS = 30
LEAD_SECONDS = 3
TABLE = "CREATE TABLE notes (client int, note text)"
INSERT = "INSERT INTO notes VALUES (:client_id, 'one short row');\n"
# None of the 22 queries reads this column.
COLD = "SELECT count(*) FROM lineitem WHERE l_comment LIKE '%cold%'"


def slices(seconds: int) -> list[int]:
    """The seconds of each run of pgbench. Only the first may be shorter than the others."""
    whole = math.ceil(seconds / SLICE_SECONDS) - 1
    return [seconds - whole * SLICE_SECONDS, *[SLICE_SECONDS] * whole]


def commits(stage: Stage, seconds: int) -> Record:
    (script := stage.args.work / "insert.pgbench").write_text(INSERT)
    options = ["-n", "-f", script, "-M", "prepared", "-c", CLIENTS, "-T", seconds]
    text = output(pgbench.programs() / "pgbench", *options, stage.cluster.url, timeout=seconds + pgbench.OVERTIME_SECONDS_MAX)
    rate = pgbench.figure(text, "tps")
    tell(f"{rate:.0f} commits a second for {seconds} s")
    return {"seconds": seconds, "per_second": rate, "commits": pgbench.figure(text, "transactions")}


def cold_query(stage: Stage) -> Record:
    """How long a query takes that needs the store, and its error, if it fails."""
    with contextlib.closing(stage.connect()) as system:
        started, error = time.monotonic(), None
        try:
            system.run(COLD)
        except Failed as failure:
            error = str(failure)
        return {"seconds": time.monotonic() - started, "error": error}


def outage(stage: Stage) -> Record:
    """16 clients insert one short row in each commit, before the store goes down and while it is down. The warm queries are timed after
    the inserts of each period. A query that needs the store is tried at the beginning of the outage, and at its end.
    """
    args = stage.args
    stage.restart_empty()
    psql(stage.cluster.url, TABLE)
    with contextlib.closing(stage.connect()) as system:
        stage.warm_up(system)
    lead, before = commits(stage, LEAD_SECONDS), commits(stage, min(args.outage_seconds, SLICE_SECONDS))
    found: Record = {"kind": args.outage, "before": before, "warm_before": stage.warm()["queries"]}
    tell("the store goes down")
    with ThreadPoolExecutor(1) as pool, stage.store.under(outage=args.outage):
        early = pool.submit(cold_query, stage)
        found["during"] = [commits(stage, seconds) for seconds in slices(args.outage_seconds)]
        found["warm_during"] = stage.warm()["queries"]
        found["cold"] = {"beginning": early.result(), "end": cold_query(stage)}
    tell("the store is back")
    found["sealed_seconds"] = stage.cluster.wait_sealed(SEAL_SECONDS_MAX)
    committed = sum(run["commits"] for run in [lead, before, *found["during"]])
    expect("the rows of all commits", psql(stage.cluster.url, "SELECT count(*) FROM notes"), [str(committed)])
    return found
