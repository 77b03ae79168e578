"""The servers that an application runs on, and what a failover is for each kind."""

import argparse
import contextlib
import pathlib
from collections.abc import Callable, Iterator
from dataclasses import dataclass

from harness import Cluster, Postgres, Proxy, Serve, expect, psql


@dataclass(frozen=True)
class Servers:
    # Of each process that takes the application's connections.
    urls: list[str]
    fail_over: Callable[[], None]


def kill_in_turn(cluster: Cluster) -> None:
    """Kills the storage leader, and then each compute node, so that every session loses its node. One process is down at a time."""
    leader = cluster.leader()
    leader.kill()
    # The statement commits only under a new leader.
    psql(cluster.url, "COMMENT ON DATABASE quire IS 'has failed over'")
    leader.start()
    for node in cluster.computes:
        node.kill()
        node.start()


@contextlib.contextmanager
def start(args: argparse.Namespace, work: pathlib.Path, logs: pathlib.Path, has_proxy: bool) -> Iterator[Servers]:
    """Only a cluster can have a proxy. A single server has a restart for a failover."""
    version = ("--postgres-version", str(args.postgres_version))
    if args.on == "postgres":
        with Postgres(work, logs, settings={"wal_level": "logical"}) as server:
            yield Servers([server.url], server.restart)
    elif args.on == "serve":
        with Serve(args.quire, work / "serve", (work / "objects").as_uri(), logs / "serve.log", *version) as node:
            yield Servers([node.url], node.restart)
            # What the application has written must be enough to start from an empty directory.
            node.restart()
    else:
        with Cluster(args.quire, work, logs, compute_nodes=2, compute_flags=version) as cluster, contextlib.ExitStack() as stack:
            urls = cluster.urls
            if has_proxy:
                urls = [stack.enter_context(Proxy(args.quire, cluster.storage_addresses, logs / "proxy.log")).url]
            for url in urls:
                reported = psql(url, "SELECT current_setting('server_version_num')::int / 10000")
                expect("the version that a node reports", reported, [str(args.postgres_version)])
            yield Servers(urls, lambda: kill_in_turn(cluster))
