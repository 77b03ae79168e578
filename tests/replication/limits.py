"""A sender's memory does not grow with a transaction, and a slot does not hold the log for ever."""

import argparse
import time
from collections import Counter

import pgoutput
import psycopg
from harness import Failed, expect, require
from tpch.memory import fields

from .stage import NODES, publisher

# The default --memory-limit is two thirds of a container's, so a node with 1 GiB has to fit into this.
RESIDENT_BYTES_MAX = 3 << 29
SLOT_AGE = "3s"
CREATE_SLOT = "SELECT pg_create_logical_replication_slot('{}', 'pgoutput')"
PEEK = "SELECT count(*) FROM pg_logical_slot_peek_binary_changes('{}', NULL, NULL, 'proto_version', '1', 'publication_names', 'p')"


def large(args: argparse.Namespace) -> str:
    with publisher(args, compute_flags=("--memory-limit", "1GiB")) as stage:
        source, cluster = stage.source, stage.cluster
        source.run("CREATE TABLE t (id bigint PRIMARY KEY, version int, note text); CREATE PUBLICATION p FOR TABLE t")
        source.run(f"INSERT INTO t SELECT n, 0, md5(n::text) FROM generate_series(1, {args.rows}) n")
        source.run(CREATE_SLOT.format("s"))
        source.run("UPDATE t SET version = 1")
        if cluster:
            # New processes have only the sender's memory in their peak.
            cluster.remove(*NODES)
            cluster.add(*NODES)
            stage.until("the proxy finds a node", lambda: source.values("SELECT 1"))
        began, keys = time.monotonic(), 0
        kinds: Counter[bytes] = Counter()
        for message in pgoutput.messages(source.url, "s", "p", args.timeout):
            kinds[kind := message[:1]] += 1
            if kind == b"U":
                key, version, _ = pgoutput.new_row(message)
                require(version == b"1", f"row {key!r} has the version {version!r}")
                keys += int(key)
            elif kind == b"C":
                break
        seconds = time.monotonic() - began
        expect("the messages", dict(kinds), {b"B": 1, b"R": 1, b"U": args.rows, b"C": 1})
        expect("the sum of the keys", keys, args.rows * (args.rows + 1) // 2)
        peak = max(fields(node.pid)["VmHWM"] for node in cluster.computes) if cluster else 0
        require(peak <= RESIDENT_BYTES_MAX, f"a compute node has used {peak >> 20} MiB")
        stage.require_no_errors()
    return f"{args.rows} updates have arrived in {seconds:.0f} s" + (f"; the sender's node has used {peak >> 20} MiB" if cluster else "")


def lost(args: argparse.Namespace) -> str:
    with publisher(args, storage_flags=("--slot-age", SLOT_AGE)) as stage:
        source = stage.source
        source.run("CREATE TABLE t (id int); CREATE PUBLICATION p FOR TABLE t")
        source.run(CREATE_SLOT.format("forgotten"))
        writes = ["INSERT INTO t VALUES (1)"]
        if not stage.cluster:
            source.run("ALTER SYSTEM SET max_slot_wal_keep_size = 0")
            writes += ["SELECT pg_reload_conf()", "SELECT pg_switch_wal()", "CHECKPOINT"]

        def is_lost() -> bool:
            for statement in writes:
                source.run(statement)
            return source.values("SELECT wal_status FROM pg_replication_slots") == ["lost"]

        stage.until("the slot is lost", is_lost)
        readers = {
            "the SQL function": lambda: source.values(PEEK.format("forgotten")),
            "START_REPLICATION": lambda: next(pgoutput.messages(source.url, "forgotten", "p", args.timeout)),
        }
        for name, read in readers.items():
            try:
                read()
            except psycopg.errors.ObjectNotInPrerequisiteState as error:
                said = str(error)
            else:
                raise Failed(f"{name} reads a lost slot")
            require('"forgotten"' in said and (not stage.cluster or "slot-age" in said), f"{name} names no slot or no reason: {said}")
        source.run("SELECT pg_drop_replication_slot('forgotten')")
        source.run(CREATE_SLOT.format("forgotten"))
        source.run("INSERT INTO t VALUES (2)")
        expect("the messages of a new slot of that name", source.values(PEEK.format("forgotten")), [4])
    return " ".join(said.split())
