"""What a query by key costs over HTTP and over a WebSocket, beside `pg` on the ordinary port: `make bench WHAT=sql-http`."""

import argparse
import contextlib
import json
import os
import pathlib
import statistics
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import harness
from harness import (
    CACHE,
    HOST,
    QUIET,
    Cluster,
    Node,
    Process,
    Proxy,
    Shelf,
    expect,
    free_ports,
    output,
    postgres_programs,
    psql,
)

SCRIPT = pathlib.Path(__file__).resolve().with_suffix(".mjs")
# The bar: how much longer than with pg the median query may take.
EXTRA_MS_MAX = 1.0
# With coalesceWrites, its default, the driver's Pool waits for a timer before each query, which no server can make up for.
JUDGED = ("neon()", "Pool without coalesceWrites")
WAKERS = ("neon()", "Pool", "Drizzle over HTTP", "Drizzle over WebSocket")
PASSWORD = "a-password"
RULES = "host all app all scram-sha-256\nhost all quire all trust\n"
TABLE = "CREATE TABLE t (id int PRIMARY KEY, name text, balance int8)"
UPDATE = "\\set id random(1, {rows})\nUPDATE t SET balance = balance + 1 WHERE id = :id;\n"


@dataclass(frozen=True)
class Route:
    """A node with its port for SQL over HTTP, and the folder with the clients' packages."""

    node: Node
    port: int
    packages: pathlib.Path

    def command(self, *arguments: object) -> list[object]:
        url = f"postgres://app:{PASSWORD}@{self.node.address}/quire"
        return ["env", "-C", self.packages, "node", SCRIPT, url, self.port, *arguments]


def install() -> pathlib.Path:
    # scripts/setup.sh installs Node.js there, unless PATH has one that is new enough.
    os.environ["PATH"] = os.pathsep.join([str(CACHE / "node" / "bin"), *os.get_exec_path()])
    return Shelf(CACHE / "clients").npm("sql-http", ["@neondatabase/serverless", "drizzle-orm", "pg"])


def load(args: argparse.Namespace, cluster: Cluster) -> None:
    rows = f"INSERT INTO t SELECT n, md5(n::text), 0 FROM generate_series(1, {args.rows}) n"
    psql(cluster.url, TABLE, rows, f"CREATE ROLE app LOGIN PASSWORD '{PASSWORD}'", "GRANT SELECT ON t TO app")


@contextlib.contextmanager
def writing(args: argparse.Namespace, url: str) -> Iterator[None]:
    (script := args.work / "update.sql").write_text(UPDATE.format(rows=args.rows))
    command = [postgres_programs("pgbench") / "pgbench", "-n", "-M", "prepared", "-R", args.rate, "-T", 86400, "-f", script, url]
    with Process("writer", args.logs / "writer.log", command) as writer:
        yield
        writer.require_running()


def compared(args: argparse.Namespace, title: str, route: Route) -> Iterator[dict[str, Any]]:
    times: dict[str, list[float]] = json.loads(output(*route.command("time", args.rows, args.rounds)))
    for client, milliseconds in times.items():
        median, tail = statistics.median(milliseconds), statistics.quantiles(milliseconds, n=100)[-1]
        extra = median - statistics.median(times["pg"])
        verdict = f"{EXTRA_MS_MAX:g} ms: {'met' if extra <= EXTRA_MS_MAX else 'MISSED'}" if client in JUDGED else ""
        print(f"| {title} | {client} | {median:.2f} | {tail:.2f} | {extra:+.2f} | {verdict} |", flush=True)
        yield {"route": title, "client": client, "median_ms": median, "p99_ms": tail, "extra_ms": extra}


def wake(args: argparse.Namespace, cluster: Cluster, route: Route, client: str) -> None:
    """Checks that a client gets its row from a group without a node. This program starts the node when the proxy asks for one."""

    def wakes() -> float:
        return route.node.metrics().total("quire_proxy_wakes_total")

    cluster.compute.stop()
    before = wakes()
    with Process(client, args.logs / "waker.log", route.command("once", client)) as asking:
        asking.until("the proxy wakes the group", lambda: wakes() > before)
        cluster.compute.start()
        rows = json.loads(asking.ends(0).splitlines()[-1])
    expect(f"the keys that {client} gets", [row["id"] for row in rows], [1])
    print(f"{client} wakes a sleeping group, and gets its row", flush=True)


def measured(args: argparse.Namespace) -> dict[str, Any]:
    packages, port = install(), free_ports(2)
    (rules := args.work / "rules").write_text(RULES)
    cluster = Cluster(args.quire, args.work, args.logs, env=QUIET, compute_flags=["--hba-file", str(rules), "--sql-http", f"{HOST}:{port}"])
    flags = ["--hba-file", rules, "--sql-http", f"{HOST}:{port + 1}", "--wake-command", "true"]
    proxy = Proxy(args.quire, cluster.storage_addresses, args.logs / "proxy.log", *flags)
    proxy.env |= QUIET
    routes = {"direct": Route(cluster.compute, port, packages), "proxy": Route(proxy, port + 1, packages)}
    figures: list[dict[str, Any]] = []
    with cluster, proxy:
        load(args, cluster)
        print("| Route | Client | Median, ms | 99th percentile | More than pg | Bar |\n|---|---|---:|---:|---:|---|", flush=True)
        for name, route in routes.items():
            figures += compared(args, name, route)
            with writing(args, cluster.url):
                figures += compared(args, f"{name}, beside a writer", route)
        for client in WAKERS:
            wake(args, cluster, routes["proxy"], client)
    return harness.conditions("sql_http.py", args) | {"figures": figures}


if __name__ == "__main__":
    parser = harness.parser("sql-http", __doc__)
    harness.option(parser, "rows", 100_000, type=int, help="of the table")
    harness.option(parser, "rounds", 10, type=int, help="in each, every client asks 200 queries")
    harness.option(parser, "rate", 200, type=int, help="the writer's updates a second")
    args = parser.parse_args()
    harness.save(harness.conduct("sql-http", args, measured), args.out, "sql-http")
