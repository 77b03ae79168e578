"""What traces cost: pgbench's rate without a collector, with a live one and with a dead one, in turn: `make bench WHAT=traces`.

Exits non-zero when an error or a slow statement does not reach a collector, not when the cost is above the bar.
"""

import argparse
import http.server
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
from harness.servers import Dev, free_ports, running
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest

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


class Collector:
    """Keeps the requests, and decodes them only afterwards, because it shares the processors with what is measured."""

    def __init__(self) -> None:
        self.port = free_ports(1)
        self.bodies: list[bytes] = []

    def start(self) -> None:
        bodies = self.bodies

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                bodies.append(self.rfile.read(int(self.headers["Content-Length"])))
                self.send_response(200)
                self.send_header("Content-Length", "2")
                self.end_headers()
                self.wfile.write(b"{}")

            def log_message(self, *_: object) -> None:
                """Keeps the requests out of the report."""

        threading.Thread(target=http.server.HTTPServer(("127.0.0.1", self.port), Handler).serve_forever, daemon=True).start()

    def traces(self) -> set[int]:
        """The ids of the traces that have arrived."""
        found: set[int] = set()
        for body in self.bodies:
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


def rate(system: Any, script: str, args: argparse.Namespace, sent: list[int]) -> float:
    stop = threading.Event()
    beside = threading.Thread(target=trouble, args=(system.url, sent, stop))
    beside.start()
    try:
        run = system.run(script, args.clients, args.duration)
    finally:
        stop.set()
        beside.join()
    if run["wrong"]:
        raise pgbench.Failure(f"{system.name}: {run['wrong']}")
    return float(run["tps"])


def measured(args: argparse.Namespace) -> bool:
    """Whether all errors and slow statements have arrived."""
    programs: Any = pgbench.programs
    system_of: Any = pgbench.System
    os.environ |= {"PGSSLMODE": "disable", "QUIRE_LOG": os.environ.get("QUIRE_LOG", "error")}
    collectors = {"live": Collector(), "dead": Collector()}
    collectors["live"].start()
    flags = {name: ["--otlp-endpoint", f"http://127.0.0.1:{one.port}"] for name, one in collectors.items()}
    flags["none"] = []
    servers = {name: Dev(args.quire, args.work / name, args.logs / f"{name}.log", *more) for name, more in flags.items()}
    sent: dict[str, list[int]] = {name: [] for name in servers}
    rates: dict[str, dict[str, list[float]]] = {script: {name: [] for name in servers} for script in SCRIPTS}
    with running(*servers.values()):
        systems = []
        for name, server in servers.items():
            server.start()
            systems.append(system_of(name, server.url, programs()))
            systems[-1].init(args.scale)
        for script in SCRIPTS:
            for _ in range(args.rounds):
                for system in systems:
                    rates[script][system.name].append(rate(system, script, args, sent[system.name]))
                systems.append(systems.pop(0))
        # The dead collector comes back, and gets the rest when the node stops.
        collectors["dead"].start()
        time.sleep(1)
    for script, by in rates.items():
        print(f"{script}: {statistics.median(by['none']):.0f} tps without a collector, from {min(by['none']):.0f} to {max(by['none']):.0f}")
        for name in collectors:
            cost = 1 - statistics.median(ours / plain for ours, plain in zip(by[name], by["none"], strict=True))
            print(f"- {name} collector: costs {cost:.1%}, bar {COST_MAX:.0%}: {'met' if cost < COST_MAX else 'MISSED'}")
    missing = {name: len(set(sent[name]) - collector.traces()) for name, collector in collectors.items()}
    for name, count in missing.items():
        print(f"{name} collector: {len(sent[name]) - count} of {len(sent[name])} errors and slow statements have arrived")
    record = harness.conditions("traces.py", args) | {"tps": rates, "missing": missing}
    print(f"measurements: {harness.save(record, args.out, 'traces')}")
    return all(sent.values()) and not any(missing.values())


def arguments() -> argparse.Namespace:
    parser = harness.parser("traces", __doc__)
    harness.option(parser, "scale", 2, type=int, help="100,000 accounts each")
    harness.option(parser, "duration", 3, type=int, help="seconds of one run")
    harness.option(parser, "rounds", 9, type=int, help="the median of so many counts")
    harness.option(parser, "clients", 8, type=int)
    return parser.parse_args()


if __name__ == "__main__":
    sys.exit(0 if harness.conduct("traces", arguments(), measured, pgbench.Failure) else 1)
