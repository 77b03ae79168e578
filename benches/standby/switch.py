"""The other stages: a planned switch, and the loss of the primary's region. Both happen under load."""

import argparse
import contextlib
import random
import re
import time

import psycopg
from harness import Connection, Failed, expect, require, wait_until
from log_store.bucket import verdict

from .contents import require_balances, require_equal
from .load import LOAD_SECONDS, Load
from .regions import Database

RESUME_SECONDS_MAX = 5.0
LOST_SECONDS_MAX = 3.0
# It moves no money, so the balances stay right.
WRITE = "INSERT INTO pgbench_history (tid, bid, aid, delta) VALUES (0, 0, 0, 0)"


def connect(database: Database) -> contextlib.closing[Connection]:
    return contextlib.closing(psycopg.connect(database.url, autocommit=True))


def is_written(connection: Connection) -> bool:
    try:
        connection.execute(WRITE)
    except (psycopg.errors.ReadOnlySqlTransaction, psycopg.errors.SerializationFailure):
        return False
    return True


def promote(standby: Database) -> int:
    """Returns the LSN that the command names."""
    said = standby.admin("promote")
    if not (found := re.search(r"promoted at LSN (\d+)", said)):
        raise Failed(f"promote names no LSN: {said}")
    return int(found[1])


def run_to_some_moment(args: argparse.Namespace, load: Load) -> None:
    """The moment may be in a load, or between two. From then on the primary's clients may fail."""
    load.run_for(LOAD_SECONDS * random.Random(f"{args.seed} {load.name}").uniform(1, 2))
    load.is_ending = True


def switch_over(args: argparse.Namespace, primary: Database, standby: Database) -> None:
    with connect(standby) as session:
        require(not is_written(session), "the standby takes a write")
        with Load(args, "switch", primary, standby) as load:
            run_to_some_moment(args, load)
            began = time.monotonic()
            primary.admin("demote")
            promote(standby)
            seconds = time.monotonic() - began
        load.check()
        expect("probes after the switch", load.count_probes(session), len(load.acknowledged))
        require_equal(primary, standby)
        require(is_written(session), "the promoted standby refuses a write")
    with connect(primary) as session:
        require(not is_written(session), "the demoted primary takes a write")
    require_balances(standby)
    print(f"demote and promote: {seconds:.2f} s, nothing is lost", flush=True)


def fail_over(args: argparse.Namespace, primary: Database, standby: Database) -> None:
    with connect(standby) as session:
        with Load(args, "loss", primary, standby) as load:
            load.run_for(LOAD_SECONDS)
            load.catch_up()
            lsn = primary.applied_lsn()
            standby.wait_archived(lsn)
            require_equal(primary, standby, f"lsn {lsn}")
            print("the old primary is back as a standby, and equals the new one", flush=True)
            run_to_some_moment(args, load)
            # A region that is gone refuses no connection: it is silent, and that takes longer to notice.
            with primary.region.store.under(outage="hang"):
                primary.destroy()
                began = time.monotonic()
                promoted = promote(standby)
                wait_until("the promoted standby takes a write", lambda: is_written(session), pause_seconds=0.01)
                seconds = time.monotonic() - began
        load.check()
        kept = load.count_probes(session)
    written = len(load.acknowledged)
    # The last probe may have committed without an answer.
    require(0 < kept <= written + 1, f"the survivor has {kept} probes of {written}")
    lost = load.acknowledged[-1] - load.acknowledged[min(kept, written) - 1]
    print(f"from promote to the first write: {seconds:.2f} s, bar {RESUME_SECONDS_MAX:g} s: {verdict(seconds <= RESUME_SECONDS_MAX)}")
    print(f"commits lost: {lost:.2f} s, bar {LOST_SECONDS_MAX:g} s: {verdict(lost <= LOST_SECONDS_MAX)}", flush=True)
    require_balances(standby)
    standby.wait_archived(promoted + 1)
    standby.verify()
    print("the survivor's balances agree, and its bucket passes admin verify --read-pages")
