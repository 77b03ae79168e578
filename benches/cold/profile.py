"""One profile of many queries, without the restarts between them."""

import argparse
import contextlib
import os
import signal
from collections.abc import Callable, Iterator

from harness import Process


@contextlib.contextmanager
def profiler(args: argparse.Namespace) -> Iterator[Callable[[], contextlib.AbstractContextManager[None]]]:
    """`perf record` of this program and of the nodes that it starts from now on. It takes samples only within what this yields."""
    os.mkfifo(fifo := args.work / "perf-control")
    command = ["perf", "record", "-g", "--delay=-1", f"--control=fifo:{fifo}", "--pid", os.getpid(), "--output", args.profile]
    with fifo.open("r+b", buffering=0) as control, Process("perf", args.logs / "perf.log", command, stop_signal=signal.SIGINT) as perf:

        @contextlib.contextmanager
        def sampling() -> Iterator[None]:
            times = perf.said().count("Events enabled")
            control.write(b"enable\n")
            perf.until("takes samples", lambda: perf.said().count("Events enabled") > times)
            yield
            control.write(b"disable\n")

        perf.says("Events disabled")
        yield sampling
