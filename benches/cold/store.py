"""An S3 server that is far away."""

import argparse
import pathlib
import sys

from harness import Process, free_ports, s3
from tpch import memory

PROXY = pathlib.Path(__file__).with_name("slow_proxy.py")


class Store:
    """An S3 server with its files in `folder`, and the proxy before it, which gets the flags."""

    def __init__(self, args: argparse.Namespace, folder: pathlib.Path, *flags: object) -> None:
        port = free_ports(2)
        self.server = s3.Server(folder, args.logs / "s3-behind-proxy.log")
        self.control, self.env = f"http://127.0.0.1:{port + 1}", s3.environment(f"http://127.0.0.1:{port}")
        proxy = [sys.executable, PROXY, "--port", port, "--to", self.server.port, "--control", port + 1, "--latency-ms", args.latency_ms]
        self.proxy = Process("proxy", args.logs / "proxy.log", [*proxy, *flags], ready_url=f"{self.control}/reset")

    def processor_seconds(self) -> float:
        return sum(memory.processor_seconds(process.pid) for process in (self.server, self.proxy))
