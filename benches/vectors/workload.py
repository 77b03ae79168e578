"""The rows and queries of a measurement, their forms on the wire, and the exact answers."""

import struct
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from functools import cached_property

import numpy as np
from numpy.typing import NDArray

from .data import Vectors

LIMIT = 10
# The percentage of rows that each filter keeps.
FILTERS = {"no filter": 100, "10 % filter": 10, "1 % filter": 1}
# The servers compute in single precision, so distances that differ by less than this share are ties.
TIE_SHARE = 1e-5
# The noise in a copy, as a share of each dimension's standard deviation.
NOISE = 0.3
CHUNK_ROWS = 20_000
COPY_HEADER = b"PGCOPY\n\xff\r\n\0" + bytes(8)
COPY_TRAILER = b"\xff\xff"


@dataclass(frozen=True)
class Metric:
    operator: str
    operator_class: str

    def distances(self, queries: Vectors, rows: Vectors) -> NDArray[np.float64]:
        """Returns a line for each query, in double precision. L2 distances are squared."""
        one, other = queries.astype(np.float64), rows.astype(np.float64)
        products, ones, others = one @ other.T, (one * one).sum(axis=1)[:, None], (other * other).sum(axis=1)
        return np.maximum(1 - products / np.sqrt(ones * others) if self == COSINE else ones + others - 2 * products, 0)


COSINE, L2 = Metric("<=>", "vector_cosine_ops"), Metric("<->", "vector_l2_ops")


def binary(vector: Vectors) -> bytes:
    return struct.pack(">hh", len(vector), 0) + vector.astype(">f4").tobytes()


def literal(vector: Vectors) -> str:
    return f"'[{','.join(map(str, vector))}]'"


def copy_rows(ids: NDArray[np.int64], buckets: NDArray[np.int64], vectors: Vectors) -> bytes:
    """Returns rows of the columns id, bucket and embedding in COPY's binary form, without its header and trailer."""
    dimensions = vectors.shape[1]
    # A row is the number of its fields, and each field behind its length.
    fields = [
        (">i2", 3),
        (">i4", 8), (">i8", ids),
        (">i4", 4), (">i4", buckets),
        (">i4", 4 + 4 * dimensions), (">i2", dimensions), (">i2", 0), (f"({dimensions},)>f4", vectors),
    ]
    records = np.empty(len(ids), ",".join(form for form, _ in fields))
    for number, (_, value) in enumerate(fields):
        records[f"f{number}"] = value
    return records.tobytes()


@dataclass(frozen=True)
class Workload:
    """The id of a row is its position in `rows`."""

    metric: Metric
    rows: Vectors
    queries: Vectors

    @property
    def count(self) -> int:
        return len(self.rows)

    @cached_property
    def buckets(self) -> NDArray[np.int64]:
        """The column that filters read: each of 0 to 99 equally often, in a random order."""
        return np.random.default_rng(2).permutation(len(self.rows)) % 100

    @cached_property
    def farthest(self) -> dict[int, NDArray[np.float64]]:
        """For each filter and query, the distance of the last row of the exact answer."""
        best = {percent: np.full((len(self.queries), LIMIT), np.inf) for percent in FILTERS.values()}
        for first in range(0, len(self.rows), CHUNK_ROWS):
            chunk = slice(first, first + CHUNK_ROWS)
            distances = self.metric.distances(self.queries, self.rows[chunk])
            for percent, so_far in best.items():
                candidates = np.hstack([so_far, distances[:, self.buckets[chunk] < percent]])
                best[percent] = np.partition(candidates, LIMIT - 1)[:, :LIMIT].copy()
        return {percent: found.max(axis=1) for percent, found in best.items()}

    def recall(self, percent: int, answers: Sequence[Sequence[int]]) -> float:
        """A row is right if it passes the filter and is no farther than the exact answer's last row. Each counts once."""
        right = 0
        for query, farthest, answer in zip(self.queries, self.farthest[percent], answers, strict=True):
            passing = [row for row in set(answer) if self.buckets[row] < percent]
            right += int((self.metric.distances(query[None], self.rows[passing]) <= farthest * (1 + TIE_SHARE)).sum())
        return right / (LIMIT * len(answers))

    def copy_data(self, ids: NDArray[np.int64]) -> bytes:
        return copy_rows(ids, self.buckets[ids], self.rows[ids])

    def copy_chunks(self) -> Iterator[bytes]:
        """Encodes all rows at once, so that the time of a load does not include this."""
        return iter([self.copy_data(np.arange(self.count))])

    def updated(self) -> tuple["Workload", NDArray[np.int64]]:
        """Gives each row of a random fifth the vector of another one of them. Also returns their ids."""
        ids = np.random.default_rng(3).permutation(len(self.rows))[: len(self.rows) // 5]
        rows = self.rows.copy()
        rows[ids] = self.rows[np.roll(ids, 1)]
        return replace(self, rows=rows), ids

    def tenfold(self) -> "Workload":
        """Adds nine copies of each row, with Gaussian noise."""
        random, deviations = np.random.default_rng(4), NOISE * self.rows.std(axis=0)
        copies = (self.rows + deviations * random.standard_normal(self.rows.shape, np.float32) for _ in range(9))
        return replace(self, rows=np.concatenate([self.rows, *copies]))
