"""An S3 server that is far away."""

import argparse
import contextlib
import json
import pathlib
import sys
import urllib.parse
from collections.abc import Iterator

from harness import Process, free_ports, output, page, s3
from tpch import memory
from tpch.summary import Record


class Store:
    """An S3 server with its files in `folder`, and the proxy before it, which gets the flags."""

    def __init__(self, args: argparse.Namespace, folder: pathlib.Path, *flags: object) -> None:
        port = free_ports(2)
        self.server = s3.Server(folder, args.logs / "s3-behind-proxy.log")
        self.control, self.env = f"http://127.0.0.1:{port + 1}", s3.environment(f"http://127.0.0.1:{port}")
        proxy = [sys.executable, "-m", "cold.slow_proxy", "--port", port, "--to", self.server.port, "--control", port + 1]
        self.usual = {"latency_ms": args.latency_ms, "straggler_share": 0, "outage": ""}
        command = [*proxy, "--latency-ms", args.latency_ms, *flags]
        self.proxy = Process("proxy", args.logs / "proxy.log", command, ready_url=f"{self.control}/reset")

    def processor_seconds(self) -> float:
        return sum(memory.processor_seconds(process.pid) for process in (self.server, self.proxy))

    def seen(self) -> Record:
        """What has passed the proxy since the last reset."""
        return dict(json.loads(page(f"{self.control}/stats")))

    def requests(self) -> list[str]:
        """The method and the decoded target of each request since the last reset."""
        return [urllib.parse.unquote(request) for request in json.loads(page(f"{self.control}/requests"))]

    def put(self, file: pathlib.Path, key: str) -> None:
        """In one request, so that a proxy with copies keeps the file and serves it as it serves segments."""
        env = self.env
        signed = ["--aws-sigv4", f"aws:amz:{env['AWS_REGION']}:s3", "--user", f"{env['AWS_ACCESS_KEY_ID']}:{env['AWS_SECRET_ACCESS_KEY']}"]
        headers = ["--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD", "--expect100-timeout", "0.01"]
        url = f"{env['AWS_ENDPOINT']}/{s3.BUCKET}/{key}"
        output("curl", "--silent", "--show-error", "--fail", "--noproxy", "*", *signed, *headers, "--upload-file", file, url)

    def reset(self) -> None:
        page(f"{self.control}/reset")

    @contextlib.contextmanager
    def under(self, **conditions: object) -> Iterator[None]:
        """Within it the store answers under other conditions, which are fields of `Conditions`."""
        page(f"{self.control}/set?{urllib.parse.urlencode(conditions)}")
        try:
            yield
        finally:
            page(f"{self.control}/set?{urllib.parse.urlencode(self.usual)}")
