"""What `quire.ordered_sequences` costs inserts into a table with a serial key, on one and on three compute nodes: `make bench WHAT=sequences`."""

import argparse
import statistics
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import harness
import pgbench
from harness import Cluster, Failed, output, postgres_programs
from oltp.common import connect
from pairs import alternately

# The bars: the share of the inserts a second that order may cost, by the number of compute nodes.
COSTS_MAX = {1: 0.05, 3: 0.20}
TABLE = "DROP TABLE IF EXISTS event; CREATE TABLE event (id bigserial PRIMARY KEY, client int NOT NULL, note text)"
INSERT = "INSERT INTO event (client, note) VALUES (:client_id, 'an event') RETURNING id;\n"


def inserted(args: argparse.Namespace, url: str, clients: int, ordered: str) -> tuple[int, float]:
    """Runs pgbench on one node, and gives the number of its inserts and their rate."""
    command = [postgres_programs("pgbench") / "pgbench", "-n", "-M", "prepared", "-c", clients, "-T", args.seconds, "-f", args.work / "insert.sql", url]
    printed = output(*command, env={"PGOPTIONS": f"-c quire.ordered_sequences={ordered}"})
    return pgbench.figure(printed, "transactions"), pgbench.figure(printed, "tps")


def rate(args: argparse.Namespace, urls: list[str], clients: int, ordered: str) -> float:
    """The inserts a second of all nodes together, into a new table."""
    with connect(urls[0]) as session, ThreadPoolExecutor(len(urls)) as pool:
        session.execute(TABLE)
        counts, rates = zip(*pool.map(lambda url: inserted(args, url, clients, ordered), urls), strict=True)
        rows = session.execute("SELECT count(DISTINCT id) FROM event").fetchall()[0][0]
    if rows != sum(counts):
        raise Failed(f"{sum(counts)} inserts have left {rows} keys")
    return float(sum(rates))


def compared(args: argparse.Namespace, urls: list[str], clients: int) -> dict[str, Any]:
    rates = alternately(args.repeats, ("off", "on"), lambda ordered: rate(args, urls, clients, ordered))
    off, on = map(statistics.median, rates.values())
    cost, bar = 1 - on / off, COSTS_MAX[len(urls)]
    verdict = f"{100 * bar:.0f} %: {'met' if cost <= bar else 'MISSED'}"
    print(f"| {len(urls)} | {clients} | {off:.0f} | {on:.0f} | {100 * cost:.1f} % | {verdict} |", flush=True)
    return {"compute_nodes": len(urls), "clients_per_node": clients, "inserts_per_second": rates, "cost": cost}


def measured(args: argparse.Namespace) -> dict[str, Any]:
    (args.work / "insert.sql").write_text(INSERT)
    print("| Compute nodes | Clients of each | Inserts a second, off | On | Cost | Bar |\n|---:|---:|---:|---:|---:|---|", flush=True)
    figures = []
    for nodes in COSTS_MAX:
        work, logs = args.work / f"nodes-{nodes}", args.logs / f"nodes-{nodes}"
        logs.mkdir(exist_ok=True)
        with Cluster(args.quire, work, logs, compute_nodes=nodes) as cluster:
            figures += [compared(args, cluster.urls, clients) for clients in args.clients]
    return harness.conditions("sequences.py", args) | {"figures": figures}


if __name__ == "__main__":
    parser = harness.parser("sequences", __doc__)
    harness.option(parser, "clients", [1, 8], type=int, nargs="+", help="of each compute node")
    harness.option(parser, "seconds", 5, type=int, help="of each run")
    harness.option(parser, "repeats", 3, type=int, help="runs with each value of the setting")
    args = parser.parse_args()
    harness.save(harness.conduct("sequences", args, measured), args.out, "sequences")
