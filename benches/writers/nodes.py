"""The part `nodes`: the same clients on PostgreSQL, on one compute node and on two."""

import argparse
import statistics
import time
from collections.abc import Iterator
from typing import Any

from harness import Cluster, Failed, Metrics, Replicated, page
from oltp.common import connect, settle
from oltp.rates import POSTGRES_SETTINGS
from tpch.memory import processor_seconds

from .loads import Tables

# Quire is to have these shares of PostgreSQL's rate, by the number of compute nodes.
SHARES = {1: 0.9, 2: 0.8}
# Background work of the run before ends meanwhile, and a node that is left as the only writer gets the writer lease.
PAUSE_SECONDS = 1.0


def spent(cluster: Cluster) -> dict[str, float]:
    """The requests of the compute nodes and the processor seconds of all nodes so far."""
    metrics = Metrics.of(page(f"http://{node.http}/metrics") for node in cluster.computes)
    return {
        "snapshot_requests": metrics.total("quire_client_snapshot_callers_count"),
        "snapshot_waits": metrics.total("quire_client_snapshot_callers_sum"),
        "commit_requests": metrics.total("quire_client_commits_per_request_count"),
        "compute_seconds": sum(processor_seconds(node.pid) for node in cluster.computes),
        "storage_seconds": sum(processor_seconds(node.pid) for node in cluster.storage),
    }


def run_on_quire(args: argparse.Namespace, cluster: Cluster, tables: Tables, load: str, nodes: int) -> dict[str, float]:
    """The rate, and what one transaction has cost."""
    time.sleep(PAUSE_SECONDS)
    before = spent(cluster)
    rate, transactions = tables.run(load, args.clients, cluster.urls[:nodes], args.threads)
    costs = {name: (now - before[name]) / transactions for name, now in spent(cluster).items()}
    tables.check(load, transactions)
    return {"tps": rate} | costs


def compared(args: argparse.Namespace, cluster: Cluster, theirs: Tables, ours: Tables, load: str) -> Iterator[dict[str, Any]]:
    postgres_rates: list[float] = []
    runs: dict[int, list[dict[str, float]]] = {nodes: [] for nodes in SHARES}
    for _ in range(args.rounds):
        time.sleep(PAUSE_SECONDS)
        rate, transactions = theirs.run(load, args.clients, [theirs.url], args.threads)
        theirs.check(load, transactions)
        postgres_rates.append(rate)
        for nodes, of_nodes in runs.items():
            of_nodes.append(run_on_quire(args, cluster, ours, load, nodes))
    postgres = statistics.median(postgres_rates)
    for nodes, of_nodes in runs.items():
        middle = {name: statistics.median(run[name] for run in of_nodes) for name in of_nodes[0]}
        # A shared machine changes its speed from round to round, so each run is compared with its own round's.
        ratios = [run["tps"] / rate for run, rate in zip(of_nodes, postgres_rates, strict=True)]
        verdict = {"ratio": statistics.median(ratios), "ratios": ratios, "bar": SHARES[nodes]}
        yield {"load": load, "nodes": nodes, "postgres_tps": postgres} | verdict | middle


def line(figure: dict[str, Any]) -> str:
    cells = [f"{figure['load']}, {figure['nodes']}", f"{figure['postgres_tps']:.0f}", f"{figure['tps']:.0f}", f"{figure['ratio']:.2f}"]
    cells.append(f"{figure['bar']}: {'met' if figure['ratio'] >= figure['bar'] else 'MISSED'}")
    cells += [f"{figure[name]:.2f}" for name in ("snapshot_waits", "snapshot_requests", "commit_requests")]
    cells += [f"{figure[name] * 1e6:.0f}" for name in ("compute_seconds", "storage_seconds")]
    return f"| {' | '.join(cells)} |"


def nodes(args: argparse.Namespace) -> list[dict[str, Any]]:
    postgres = Replicated(args.work, args.logs, POSTGRES_SETTINGS, tls=False)
    cluster = Cluster(args.quire, args.work / "nodes", args.logs, compute_nodes=max(SHARES))
    figures = []
    with postgres, cluster:
        theirs = Tables(args, postgres.url, args.loads)
        ours = Tables(args, cluster.url, args.loads)
        print("| Load, nodes | PostgreSQL | Quire | Ratio | Bar | Waits for a snapshot | Snapshot requests | Commit requests |", end="")
        print(" Compute µs | Storage µs |\n|---|---:|---:|---:|---|---:|---:|---:|---:|---:|")
        for load in args.loads:
            with connect(theirs.url) as at_postgres, connect(ours.url) as at_quire:
                settle(at_postgres, at_quire)
            for figure in compared(args, cluster, theirs, ours, load):
                print(line(figure), flush=True)
                figures.append(figure)
        if not postgres.is_whole():
            raise Failed("PostgreSQL has lost a standby: its figures are not those of three copies")
    return figures
