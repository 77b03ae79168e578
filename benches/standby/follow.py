"""The first stage: the standby follows, at first in peace and then through kills on both sides."""

import argparse
import math
import random
import statistics
import time
from collections import Counter

from harness import Failed, Voter, require, summary, wait_until
from log_store.bucket import verdict

from .contents import require_equal
from .load import Load
from .regions import Database

LAG_SECONDS_MAX = 3.0
SHARE_MIN = 0.99
# In this share of the kills the leader dies, and otherwise another node.
LEADER_SHARE = 0.8
DOWN_SECONDS_MAX = 1.0
# From the moment when the node is ready again to the next kill, which is on the other side.
REST_SECONDS = (1.5, 3.5)


def find_leader(database: Database) -> Voter:
    found: list[Voter] = []

    def has_leader() -> bool:
        found.append(database.leader())
        return True

    wait_until("a node leads", has_leader, pause_seconds=0.2, tolerated=(Failed,))
    return found[0]


def kill_node(database: Database, chance: random.Random) -> str:
    """Returns what the node was, when it is ready again."""
    leader = find_leader(database)
    node = leader if chance.random() < LEADER_SHARE else chance.choice([other for other in database.storage if other is not leader])
    node.kill()
    time.sleep(chance.uniform(0, DOWN_SECONDS_MAX))
    node.start()
    return "leaders" if node is leader else "followers"


def describe(what: str, lags: list[float]) -> str:
    require(lags, f"no probe was written {what}")
    share = sum(lag <= LAG_SECONDS_MAX for lag in lags) / len(lags)
    percentile = sorted(lags)[math.ceil(0.99 * len(lags)) - 1]
    times = f"median {statistics.median(lags):.2f} s, 99th percentile {percentile:.2f} s, longest {max(lags):.2f} s"
    within = f"{share:.2%} of {len(lags):,} probes within {LAG_SECONDS_MAX:g} s"
    return f"lag {what}: {times}; {within}, bar {SHARE_MIN:.0%}: {verdict(share >= SHARE_MIN)}"


def follow(args: argparse.Namespace, primary: Database, standby: Database) -> None:
    chance = random.Random(args.seed)
    kills: Counter[str] = Counter()
    with Load(args, "follow", primary, standby) as load:
        load.run_for(args.duration)
        print(describe("without a fault", load.lags(load.catch_up())), flush=True)
        # The standby's history begins at the checkpoint that it started from.
        samples = {standby.applied_lsn()}
        for _ in range(args.kills):
            for side, database in {"primary": primary, "standby": standby}.items():
                kills[f"{kill_node(database, chance)} of the {side}"] += 1
                load.run_for(chance.uniform(*REST_SECONDS))
            samples.add(primary.applied_lsn())
        count = load.catch_up()
    load.check()
    print(f"killed: {summary(kills) or 'nothing'}; {load.loads} loads")
    print(describe("in the whole run", load.lags(count)), flush=True)
    # The comparisons come last, since they would take the processors from what is timed.
    standby.wait_archived(max(samples))
    for lsn in sorted(samples):
        require_equal(primary, standby, f"lsn {lsn}")
    standby.verify()
    print(f"the standby equals the primary at {len(samples)} LSNs, and its bucket passes admin verify", flush=True)
