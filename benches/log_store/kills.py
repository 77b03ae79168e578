"""The part `kills`: an owner and a spare lose their directories again and again, under the clients of two compute nodes."""

import argparse
import os
import random
import shutil
import signal
import time
from collections import Counter

from cold.store import Store
from harness import Compute, Voter, free_ports, require, running, start_together, summary, wait_until

from .bucket import LOG_FILTER, OWNS, URL, WAITS, far_bucket, list_batches
from .ledger import Ledger

# An owner is paused before the first kill, and again after so many.
KILLS_BETWEEN_PAUSES = 10
# In this share of the kills the spare dies too, and two new nodes race for the log.
BOTH_SHARE = 0.15
# An owner serves all clients, and then lives up to so much longer.
LIFE_SECONDS_MAX = 1.0
DEPOSED = "this node stops: another node owns the log"


class Candidate(Voter):
    """A storage node that starts with an empty directory each time."""

    def __init__(self, args: argparse.Namespace, store: Store, node: int) -> None:
        self.data = args.work / f"storage-{node}"
        self.log_bytes_at_launch = 0
        port = free_ports(2)
        flags = ["--data-dir", self.data, "--object-store", URL, "--log-store", URL]
        super().__init__(args.quire, node, {node: port}, args.logs / f"storage-{node}.log", *flags, port=port)
        self.env |= store.env | LOG_FILTER

    def launch(self) -> None:
        shutil.rmtree(self.data, ignore_errors=True)
        self.log_bytes_at_launch = self.log.stat().st_size
        super().launch()

    def said(self) -> str:
        """Since its last start."""
        with self.log.open("rb") as log:
            log.seek(self.log_bytes_at_launch)
            return log.read().decode(errors="replace")


def find_roles(nodes: list[Candidate]) -> tuple[Candidate, Candidate]:
    """Waits until one node owns the log, and gives it and the spare."""

    def has_owner() -> bool:
        for node in nodes:
            node.require_running()
        return any(OWNS in node.said() for node in nodes)

    wait_until("a node owns the log", has_owner, details=lambda: "\n".join(node.last_words() for node in nodes))
    owner, spare = nodes if OWNS in nodes[0].said() else nodes[::-1]
    return owner, spare.says(WAITS)


def pause_across_deletion(store: Store, ledger: Ledger, owner: Candidate, spare: Candidate) -> None:
    """The owner wakes when the batches around its next number are gone, so that only the fence can stop it."""
    os.kill(owner.pid, signal.SIGSTOP)
    try:
        spare.says(OWNS)
        ledger.wait_for_progress()
        batches = list_batches(store)
        require(batches, "the bucket lists no batch")
        spare.terminate()
        spare.ends(0)
        spare.launch()
        spare.says(OWNS)
        wait_until(f"{batches[-1]} is deleted", lambda: batches[-1] not in list_batches(store), pause_seconds=0.5)
        ledger.wait_for_progress()
    finally:
        os.kill(owner.pid, signal.SIGCONT)
    owner.ends(1, DEPOSED)
    owner.launch()


def run_rounds(args: argparse.Namespace, store: Store, ledger: Ledger, nodes: list[Candidate]) -> Counter[str]:
    chance = random.Random(args.seed)
    faults: Counter[str] = Counter()

    def recover() -> tuple[Candidate, Candidate]:
        roles = find_roles(nodes)
        ledger.wait_for_progress()
        ledger.check()
        return roles

    owner, spare = recover()
    for number in range(args.kills):
        if number % KILLS_BETWEEN_PAUSES == 0:
            print(f"    {number} of {args.kills} kills, {len(ledger.entries):,} entries", flush=True)
            pause_across_deletion(store, ledger, owner, spare)
            faults["pauses across a deletion"] += 1
            owner, spare = recover()
        time.sleep(chance.uniform(0, LIFE_SECONDS_MAX))
        has_both = chance.random() < BOTH_SHARE
        owner.kill()
        if has_both:
            spare.kill()
            spare.launch()
        else:
            spare.says(OWNS)
        owner.launch()
        faults["kills of owner and spare" if has_both else "kills of the owner"] += 1
        owner, spare = recover()
    return faults


def kills(args: argparse.Namespace) -> str:
    with far_bucket(args) as store:
        nodes = [Candidate(args, store, node) for node in (1, 2)]
        storage = ",".join(node.address for node in nodes)
        computes = [Compute(args.quire, storage, args.logs / f"compute-{n}.log", "--cache-dir", args.work / f"compute-{n}") for n in (1, 2)]
        for compute in computes:
            compute.env |= LOG_FILTER
        with running(*nodes, *computes):
            nodes[0].start()
            nodes[1].launch()
            start_together(computes)
            with Ledger([compute.url for compute in computes]) as ledger:
                faults = run_rounds(args, store, ledger, nodes)
            ledger.check()
    reads = sum(count for name, count in ledger.done.items() if name.startswith("read"))
    work = f"{len(ledger.entries):,} entries, {reads:,} reads, {len(ledger.turns):,} turns under the lock: none lost, doubled or stale"
    return f"{summary(faults)}\n{work}\nerrors of clients: {summary(Counter(ledger.errors)) or 'none'}"
