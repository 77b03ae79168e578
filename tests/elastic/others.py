"""What else uses the processors during a part: a figure taken beside a compiler says little."""

import contextlib
import os
import pathlib
import time
from collections import Counter

KERNEL = 2
# Of one processor. Less is the machine's usual noise.
SHARE_MIN = 0.03


class Others:
    """Processor time of processes that this program has not started, between its looks."""

    def __init__(self) -> None:
        self.began = time.monotonic()
        self.seen: dict[int, int] = {}
        self.ticks: Counter[str] = Counter()
        self.look()
        self.ticks.clear()

    def look(self) -> None:
        processes: dict[int, tuple[str, int, int]] = {}
        for path in pathlib.Path("/proc").glob("[0-9]*/stat"):
            # It may have ended meanwhile.
            with contextlib.suppress(OSError):
                program, _, rest = path.read_text().partition("(")[2].rpartition(")")
                fields = rest.split()
                processes[int(path.parent.name)] = (program, int(fields[1]), int(fields[11]) + int(fields[12]))
        for pid, (program, _, ticks) in processes.items():
            ancestor = pid
            while ancestor in processes and ancestor not in (os.getpid(), KERNEL):
                ancestor = processes[ancestor][1]
            if ancestor not in processes:
                self.ticks[program] += ticks - self.seen.get(pid, 0)
            self.seen[pid] = ticks

    def __str__(self) -> str:
        whole = (time.monotonic() - self.began) * os.sysconf("SC_CLK_TCK")
        busy = [f"{program} {ticks / whole:.2f}" for program, ticks in self.ticks.most_common() if ticks / whole >= SHARE_MIN]
        return f"processors used by others: {', '.join(busy) or 'none'}"
