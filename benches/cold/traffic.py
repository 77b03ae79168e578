"""What has passed the slow proxy."""

import math
from collections import Counter, deque
from dataclasses import dataclass, field

Span = tuple[int, int]
# The log of requests keeps the newest ones, so that a long benchmark does not fill the proxy's memory.
LOGGED_REQUESTS_MAX = 100_000


def union_bytes(spans: list[Span]) -> int:
    """Bytes that are in at least one of the spans (start, end)."""
    total, reached = 0, 0
    for start, end in sorted(spans):
        total += max(0, end - max(start, reached))
        reached = max(reached, end)
    return total


def chain(waits: list[tuple[float, float]]) -> int:
    """The length of the longest series of requests (began, ended) of which each began after the one before had ended."""
    length, reached = 0, -math.inf
    # Of the requests that can come next, the one that ends first leaves the most room for others.
    for began, ended in sorted(waits, key=lambda wait: wait[1]):
        if began >= reached:
            length, reached = length + 1, ended
    return length


@dataclass
class Stats:
    """What has passed since the last reset."""

    requests: Counter[str] = field(default_factory=Counter)
    statuses: Counter[str] = field(default_factory=Counter)
    # the method and the target of each request
    log: deque[str] = field(default_factory=lambda: deque(maxlen=LOGGED_REQUESTS_MAX))
    # response bodies of GET, request bodies of PUT
    get_bytes: int = 0
    put_bytes: int = 0
    # of each object, the ranges that were read
    spans: dict[str, list[Span]] = field(default_factory=dict)
    # when each read of a Parquet file began and ended, unless its client gave it up
    waits: list[tuple[float, float]] = field(default_factory=list)
    # requests that were held back as stragglers
    stragglers: int = 0
    in_flight: int = 0
    in_flight_max: int = 0
    # seconds in which a request was in flight, and the sum of all requests' seconds
    busy_seconds: float = 0.0
    request_seconds: float = 0.0
    changed_at: float = 0.0

    def change(self, now: float, by: int) -> None:
        """A request begins (1) or ends (-1)."""
        if self.in_flight:
            self.busy_seconds += now - self.changed_at
            self.request_seconds += self.in_flight * (now - self.changed_at)
        self.changed_at = now
        self.in_flight += by
        self.in_flight_max = max(self.in_flight_max, self.in_flight)

    def read(self, path: str, start: int, count: int) -> None:
        if count:
            self.spans.setdefault(path, []).append((start, start + count))

    def answered(self, target: str, began: float, ended: float) -> None:
        """A GET has its whole response. No query waits for the other objects, such as the archive of the log."""
        if target.endswith(".parquet"):
            self.waits.append((began, ended))

    def reset(self, now: float) -> None:
        vars(self).update(vars(Stats(in_flight=self.in_flight, in_flight_max=self.in_flight, changed_at=now)))

    def shown(self) -> dict[str, object]:
        spans = self.spans.values()
        read = sum(end - start for of in spans for start, end in of)
        return {
            "requests": dict(self.requests),
            "statuses": dict(self.statuses),
            "get_bytes": self.get_bytes,
            "put_bytes": self.put_bytes,
            "range_reads": sum(map(len, spans)),
            "range_bytes": read,
            "range_bytes_again": read - sum(map(union_bytes, spans)),
            "range_reads_again": sum(len(of) - len(set(of)) for of in spans),
            "objects_read": len(self.spans),
            "chain": chain(self.waits),
            "stragglers": self.stragglers,
            "in_flight": self.in_flight,
            "in_flight_max": self.in_flight_max,
            "in_flight_mean": self.request_seconds / self.busy_seconds if self.busy_seconds else 0.0,
            "busy_seconds": self.busy_seconds,
        }
