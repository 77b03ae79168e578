"""The bytes that a compute node receives from storage, by the kernel's counters. No metric has all kinds of replies."""

import re

from harness import Failed, Process, output

from .nodes import Storage


class Wire:
    """Counts from when it is made."""

    def __init__(self, compute: Process, storage: Storage) -> None:
        self.compute = compute
        self.sockets = " or ".join(f"dst {address}" for address in storage.addresses)
        self.before = self.counters()

    def counters(self) -> dict[str, int]:
        """The bytes of each connection, by its local address."""
        command = ["ss", "--tcp", "--info", "--numeric", "--processes", "--no-header", "--oneline", "state", "established", self.sockets]
        lines = output(*command).splitlines()
        own = [(line.split()[2], re.search(r"bytes_received:(\d+)", line)) for line in lines if f"pid={self.compute.pid}," in line]
        if not own:
            raise Failed(f"ss shows no connection of {self.compute.name} to storage")
        return {address: int(found[1]) if found else 0 for address, found in own}

    def received_bytes(self) -> int:
        now = self.counters()
        if not self.before.keys() <= now.keys():
            raise Failed(f"{self.compute.name} has closed a connection to storage, whose bytes are lost")
        return sum(now.values()) - sum(self.before.values())
