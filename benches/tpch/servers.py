"""Quire and PostgreSQL as they are started for analytical queries. Each gives its URL and its processes, and stops with the stack."""

import argparse
import contextlib

import harness
from harness import Cluster, Failed, Postgres, machine

from .memory import Pids


def quire_options(parser: argparse.ArgumentParser) -> None:
    harness.option(parser, "url", "", help="of a running Quire that has the data; otherwise one is started and loaded")
    harness.option(parser, "object-store", "", metavar="URL", help="of the Quire that is started, instead of a directory")


def given_or_started_quire(args: argparse.Namespace, stack: contextlib.ExitStack) -> tuple[str, Pids]:
    if args.url and args.object_store:
        raise Failed("--object-store cannot change the server at --url")
    return (args.url, {}) if args.url else start_quire(args, stack, args.object_store)


def start_quire(args: argparse.Namespace, stack: contextlib.ExitStack, object_store: str = "") -> tuple[str, Pids]:
    work = args.work / "quire"
    work.mkdir()
    cluster = stack.enter_context(Cluster(args.quire, work, args.logs, object_store))
    return cluster.url, cluster.pids


def start_postgres(args: argparse.Namespace, stack: contextlib.ExitStack) -> tuple[str, Pids]:
    """As for analytics: a quarter of the memory is its cache, its workers and the leader are as many processes as the others have threads."""
    megabytes, workers = machine()["memory_bytes"] >> 20, args.threads - 1
    settings = {
        "shared_buffers": f"{megabytes // 4}MB",
        "effective_cache_size": f"{megabytes // 2}MB",
        "work_mem": "256MB",
        "maintenance_work_mem": "1GB",
        "max_wal_size": "8GB",
        "random_page_cost": 1.1,
        "max_parallel_workers_per_gather": workers,
        "max_parallel_workers": workers,
        "max_parallel_maintenance_workers": workers,
    }
    server = stack.enter_context(Postgres(args.work, args.logs, settings=settings))
    return server.url, {"postgres": server.pid}
