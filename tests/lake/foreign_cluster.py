"""The part `foreign_cluster`: foreign tables on three compute nodes with page servers, with a paused node, and after a restore."""

import argparse
import time

import duckdb
import harness
from harness import Cluster, Connection, PageServer, require, row, running, since, start_together, wait_until
from scaling.team import DISTRIBUTED, FALLBACKS, TASKS, Team, team
from storage.nodes import LEARN_SECONDS

from .places import Place, Places, connect, expect_rows, parquet, places, refused

NODES = 3
PAGE_SERVERS = 2
# With so many files every node gets some.
FILES = 24
FILE_ROWS = 20_000
QUERIES = [
    "SELECT count(*), sum(id), sum(k), count(label) FROM events",
    "SELECT k, label, count(*), sum(id) FROM events WHERE k > 2 AND id % 3 = 0 GROUP BY 1, 2 ORDER BY 1, 2",
    "SELECT count(*), sum(a.id - b.k) FROM events a JOIN events b ON a.id = b.id + 30000",
    "SELECT name, count(*) FROM events JOIN kinds USING (k) GROUP BY 1 ORDER BY 1",
    "SELECT id, label FROM events ORDER BY id DESC LIMIT 5",
]
KINDS = "CREATE TABLE kinds AS SELECT k::int AS k, 'kind ' || k % 4 AS name FROM generate_series(0, 20) numbers (k)"
TOTAL = "SELECT count(*), sum(id) FROM events"


class Events:
    """The same rows in a location and in DuckDB."""

    def __init__(self, place: Place) -> None:
        self.place, self.files = place, 0
        self.duck = duckdb.connect()
        self.duck.execute(f"CREATE TABLE events (id bigint, label text, k int); {KINDS}")

    def add_file(self) -> None:
        ids = f"range({self.files * FILE_ROWS}, {(self.files + 1) * FILE_ROWS}) r (id)"
        rows = f"SELECT id, CASE WHEN id % 7 <> 0 THEN 'label ' || id % 5 END AS label FROM {ids}"
        self.place.put(f"events/k={self.files}/0.parquet", parquet(self.duck.sql(rows).to_arrow_table()))
        self.duck.execute(f"INSERT INTO events SELECT *, {self.files} FROM ({rows})")
        self.files += 1

    def check(self, quire: Connection, query: str) -> None:
        expect_rows(quire, query, *self.duck.execute(query).fetchall())


def check_distributed(nodes: Team, events: Events) -> None:
    quire = nodes.connection
    for query in QUERIES:
        before = [nodes.metrics(node) for node in range(NODES)]
        events.check(quire, query)
        after = [nodes.metrics(node) for node in range(NODES)]
        plan = "\n".join(line for (line,) in quire.execute(f"EXPLAIN {query}"))
        require(since(before[0], after[0], DISTRIBUTED) and not since(before[0], after[0], FALLBACKS), f"not distributed: {query}\n{plan}")
        require(all(since(before[node], after[node], TASKS) for node in range(1, NODES)), f"a node has had no task of {query}")
    # The other nodes read the coordinator's list of files, not one of their own.
    with quire.transaction():
        total = row(quire, TOTAL)
        events.add_file()
        expect_rows(quire, TOTAL, total)
    events.check(quire, TOTAL)
    events.place.put(path := "events/k=99/bad.parquet", b"this is no Parquet file")
    refused(quire, TOTAL, "22P04", naming="bad.parquet")
    events.place.remove(path)


def check_paused(nodes: Team, events: Events) -> None:
    """A node that goes on knows what has changed meanwhile."""
    quire, sleeper = nodes.connection, nodes.nodes[1]
    quire.execute(f"CREATE ROLE guest LOGIN; GRANT USAGE ON FOREIGN SERVER {events.place.name} TO guest")
    quire.execute(events.place.definition("moved", "events/k=0/", "id bigint"))
    by_address = f"SELECT count(*) FROM read_parquet('{events.place.url}events/k=0/')"
    with connect(sleeper.url) as session, connect(sleeper.url, user="guest") as guest:
        events.check(session, TOTAL)
        expect_rows(session, "SELECT min(id) FROM moved", (0,))
        expect_rows(guest, by_address, (FILE_ROWS,))
        with sleeper.paused():
            events.add_file()
            events.check(quire, TOTAL)
            quire.execute("ALTER FOREIGN TABLE moved OPTIONS (SET path 'events/k=1/')")
            quire.execute(f"REVOKE USAGE ON FOREIGN SERVER {events.place.name} FROM guest")
        events.check(session, TOTAL)
        expect_rows(session, "SELECT min(id) FROM moved", (FILE_ROWS,))
        refused(guest, by_address, "42501")


def check_restored(args: argparse.Namespace, old: Cluster, lake: Places, events: Events, flags: list[str]) -> None:
    (logs := args.logs / "restored").mkdir(exist_ok=True)
    new = Cluster(args.quire, args.work / "restored", logs, old.object_store, lake.store.env, storage_flags=flags, storage_nodes=1)
    new.work.mkdir()
    harness.output(args.quire, "restore", "--from", old.object_store, "--data-dir", new.data_dir(1))
    events.add_file()
    with new, connect(new.url) as quire:
        for query in QUERIES:
            events.check(quire, query)
        quire.execute(load(events.place))
        expect_rows(quire, "SELECT count(*), sum(id) FROM loaded", row(quire, TOTAL))


def load(place: Place) -> str:
    return f"COPY loaded FROM '{place.url}events/' (FORMAT parquet, SKIP_LOADED)"


def foreign_cluster(args: argparse.Namespace) -> str:
    with places(args) as lake:
        events = Events(lake.bucket)
        for _ in range(FILES):
            events.add_file()
        # Only the page servers go through the proxy, so its log shows that they read the files.
        voters = harness.lake_flags(args.work / "voters.toml", lake.locations(lake.store.server.address))
        pages = harness.lake_flags(args.work / "pages.toml", lake.locations())
        cluster = Cluster(args.quire, args.work, args.logs, env=lake.store.env, compute_nodes=0, storage_flags=voters)
        servers = []
        for name in (f"pages-{number + 1}" for number in range(PAGE_SERVERS)):
            own = ["--node-name", name, "--cache-dir", args.work / name, *pages]
            servers.append(PageServer(args.quire, cluster.storage_addresses, cluster.object_store, args.logs / f"{name}.log", *own))
            servers[-1].env |= lake.store.env
        with cluster, running(*servers):
            start_together(servers)
            with team(argparse.Namespace(timeout=harness.PATIENCE_SECONDS), cluster, "compute", NODES) as nodes:
                quire = nodes.connection
                time.sleep(LEARN_SECONDS)
                harness.create_server(quire, lake.bucket.name)
                quire.execute(f"{KINDS}; {lake.bucket.definition('events', 'events/')}; SET quire.distribute = 'always'")
                lake.store.reset()
                check_distributed(nodes, events)
                require(any(request.endswith(".parquet") for request in lake.store.requests()), "no page server has read a file")
                servers[0].kill()
                for _ in range(PAGE_SERVERS * 2):
                    events.add_file()
                events.check(quire, TOTAL)
                check_paused(nodes, events)
                quire.execute("CREATE TABLE loaded (id bigint, label text, k int)")
                quire.execute(load(lake.bucket))
                (last,) = row(quire, "SELECT max(lsn) FROM quire_history")
                wait_until("the log is archived", lambda: cluster.storage_metrics().largest("quire_archive_lsn") >= last)
        check_restored(args, cluster, lake, events, voters)
    return f"{len(QUERIES)} queries are distributed and right, also without a page server, after a pause and after a restore"
