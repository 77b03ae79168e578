"""What traces cost: pgbench's rate without a collector, with a live one and with a dead one, in turn: `make bench WHAT=traces`.

Exits non-zero when an error or a slow statement does not reach a collector, not when the cost is above the bar.
"""

import argparse
import contextlib
import json
import os
import statistics
import sys
import threading
import time
from base64 import b64encode
from typing import Any

import harness
import pgbench
import psycopg
from google.protobuf import json_format
from harness import Dev, free_ports, in_thread, running, start_together
from harness.collector import Collector
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest
from pairs import alternately

COST_MAX = 0.03
SCRIPTS = ["select-only", "tpcb-like"]
ID_DIGITS = {"traceId": 32, "spanId": 16, "parentSpanId": 16}
# Longer than the default of --slow-statement.
SLOW_SECONDS = 0.15


def with_base64_ids(fields: dict[str, Any]) -> dict[str, Any]:
    """OTLP's JSON differs from Protobuf's in having ids in hex."""
    for key in ID_DIGITS.keys() & fields.keys():
        if len(fields[key]) != ID_DIGITS[key]:
            raise ValueError(f"{key} is {fields[key]}")
        fields[key] = b64encode(bytes.fromhex(fields[key])).decode()
    return fields


def trace_ids(collector: Collector) -> set[int]:
    """Decodes the requests only afterwards, because the collector shares the processors with what is measured."""
    found: set[int] = set()
    for body in collector.bodies:
        request = json_format.ParseDict(json.loads(body, object_hook=with_base64_ids), ExportTraceServiceRequest())
        scopes = (scope for resource in request.resource_spans for scope in resource.scope_spans)
        found.update(int.from_bytes(span.trace_id, "big") for scope in scopes for span in scope.spans)
    return found


def trouble(url: str, sent: list[int], stop: threading.Event) -> None:
    """Runs failing and slow statements beside pgbench, each in a trace of its own that the caller does not sample."""
    with psycopg.connect(url, autocommit=True) as connection:
        while not stop.is_set():
            for sql in ("SELECT 1 / 0", f"SELECT pg_sleep({SLOW_SECONDS})"):
                sent.append(len(sent) + 1)
                try:
                    connection.execute(f"{sql} /*traceparent='00-{sent[-1]:032x}-{1:016x}-00'*/".encode())
                except psycopg.errors.DivisionByZero:
                    continue


def rate(system: pgbench.System, script: str, args: argparse.Namespace, sent: list[int]) -> float:
    stop = threading.Event()
    beside = threading.Thread(target=trouble, args=(system.url, sent, stop))
    beside.start()
    try:
        return system.rate(script, args.clients, args.duration)
    finally:
        stop.set()
        beside.join()


def measured(args: argparse.Namespace) -> bool:
    """Whether all errors and slow statements have arrived."""
    os.environ |= {"PGSSLMODE": "disable", "QUIRE_LOG": os.environ.get("QUIRE_LOG", "error")}
    ports = {"live": free_ports(1), "dead": free_ports(1)}
    collectors = {"live": Collector(ports["live"])}
    flags = {name: ["--otlp-endpoint", f"http://127.0.0.1:{port}"] for name, port in ports.items()}
    flags["none"] = []
    servers = {name: Dev(args.quire, args.work / name, args.logs / f"{name}.log", *more) for name, more in flags.items()}
    sent: dict[str, list[int]] = {name: [] for name in servers}
    with in_thread(collectors["live"]), contextlib.ExitStack() as later, running(*servers.values()):
        start_together(list(servers.values()))
        systems = {name: pgbench.bank(name, server.url, args.scale) for name, server in servers.items()}

        def rates_of(script: str) -> dict[str, list[float]]:
            return alternately(args.rounds, systems, lambda name: rate(systems[name], script, args, sent[name]))

        rates = {script: rates_of(script) for script in SCRIPTS}
        # The dead collector comes back, and gets the rest when the node stops.
        collectors["dead"] = Collector(ports["dead"])
        later.enter_context(in_thread(collectors["dead"]))
        time.sleep(1)
    for script, by in rates.items():
        print(f"{script}: {statistics.median(by['none']):.0f} tps without a collector, from {min(by['none']):.0f} to {max(by['none']):.0f}")
        for name in collectors:
            cost = 1 - statistics.median(ours / plain for ours, plain in zip(by[name], by["none"], strict=True))
            print(f"- {name} collector: costs {cost:.1%}, bar {COST_MAX:.0%}: {'met' if cost < COST_MAX else 'MISSED'}")
    missing = {name: len(set(sent[name]) - trace_ids(collector)) for name, collector in collectors.items()}
    for name, count in missing.items():
        print(f"{name} collector: {len(sent[name]) - count} of {len(sent[name])} errors and slow statements have arrived")
    record = harness.conditions("traces.py", args) | {"tps": rates, "missing": missing}
    print(f"measurements: {harness.save(record, args.out, 'traces')}")
    return all(sent.values()) and not any(missing.values())


if __name__ == "__main__":
    parser = harness.parser("traces", __doc__)
    harness.option(parser, "scale", 2, type=int, help="100,000 accounts each")
    harness.option(parser, "duration", 3, type=int, help="seconds of one run")
    harness.option(parser, "rounds", 9, type=int, help="the median of so many counts")
    harness.option(parser, "clients", 8, type=int)
    sys.exit(0 if harness.conduct("traces", parser.parse_args(), measured, is_bound=False) else 1)
