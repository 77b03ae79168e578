"""pgbench beside TPC-H keeps every processor busy. The storage nodes must not elect another leader for that."""

import threading
from concurrent.futures import ThreadPoolExecutor

from harness import Failed, output

from .load import Load
from .tools import pgbench


def elections(load: Load) -> str:
    tpch, url, stopped = [str(load.cluster.quire), "tpch"], f"--url={load.urls[-1]}", threading.Event()

    def query_on() -> int:
        runs = 0
        while not stopped.is_set():
            output(*tpch, "run", url, "--warmup=0", "--repeats=1")
            runs += 1
        return runs

    # TPC-C has tables of these names, and foreign keys to them.
    load.execute("DROP TABLE IF EXISTS customer, orders CASCADE")
    output(*tpch, "load", url, "--replace", f"--scale={load.scale}")
    # The metric follows the first election with a delay.
    term = max(1, load.cluster.storage_metrics().largest("quire_storage_term"))
    with ThreadPoolExecutor(1) as thread:
        runs = thread.submit(query_on)
        try:
            committed = pgbench(load)
        finally:
            stopped.set()
    if (now := load.cluster.storage_metrics().largest("quire_storage_term")) != term:
        raise Failed(f"Raft's term has risen from {term:.0f} to {now:.0f}")
    return f"no election; {runs.result()} runs of TPC-H; pgbench: {committed}"
