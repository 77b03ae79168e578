"""How soon the locks of a compute node are free when the node is killed, and when it hangs."""

import os
import signal
import time
from concurrent.futures import ThreadPoolExecutor

from harness import Failed, row, wait_until

from .load import Load

ROUNDS = 3
KILLED_SECONDS_MAX = 1.0
HUNG_SECONDS_MAX = 5.0
UPDATE = "UPDATE held SET n = n + 1 WHERE id = 1"
# One waits for a row lock in the leader's table, the other for a table lock that the holder's node has granted.
WAITERS = [UPDATE, "BEGIN; LOCK TABLE held; COMMIT"]


def seconds_until_free(load: Load, fault: signal.Signals, waiting: str) -> float:
    """From the fault of the first node until a statement that waits on the second node has committed."""
    node = load.cluster.computes[0]
    with load.connect(1) as waiter, load.connect(2) as observer, ThreadPoolExecutor(1) as thread:
        holder = load.connect(0)
        try:
            holder.execute(f"BEGIN; {UPDATE}")
            [pid] = row(waiter, "SELECT pg_backend_pid()")
            waited = thread.submit(waiter.execute, waiting)
            blockers = "SELECT cardinality(pg_blocking_pids(%s))"
            wait_until(f"{waiting} waits", lambda: waited.done() or row(observer, blockers, pid) != (0,))
            if waited.done():
                raise Failed(f"{waiting}: no wait, but {waited.result()}")
            began = time.monotonic()
            os.kill(node.pid, fault)
            waited.result(timeout=10 * HUNG_SECONDS_MAX)
            return time.monotonic() - began
        finally:
            os.kill(node.pid, signal.SIGCONT)
            holder.close()


def faults(load: Load) -> str:
    load.execute("CREATE TABLE held (id int PRIMARY KEY, n int)", "INSERT INTO held VALUES (1, 0)")
    killed, hung = [], []
    for waiting in WAITERS * ROUNDS:
        killed.append(seconds_until_free(load, signal.SIGKILL, waiting))
        load.cluster.compute.restart()
        hung.append(seconds_until_free(load, signal.SIGSTOP, waiting))
    load.expect("SELECT n FROM held", 2 * ROUNDS)
    times = f"locks are free {min(killed):.2f} to {max(killed):.2f} s after SIGKILL, {min(hung):.2f} to {max(hung):.2f} s after SIGSTOP"
    if max(killed) > KILLED_SECONDS_MAX or max(hung) > HUNG_SECONDS_MAX:
        raise Failed(f"{times}; the limits are {KILLED_SECONDS_MAX} s and {HUNG_SECONDS_MAX} s")
    return times
