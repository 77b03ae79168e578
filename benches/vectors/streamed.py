"""Clustered rows that are too many for memory. They are generated in seeded chunks, for the load and again for the exact answers."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from functools import cached_property

import numpy as np
from numpy.typing import NDArray

from .data import CLUSTER_NOISE, Vectors, around, cluster_centres
from .workload import CHUNK_ROWS, FILTERS, L2, LIMIT, TIE_SHARE, copy_rows

CLUSTERS = 1000
# The exact answers cost a product for each row and query.
SEARCHES_MAX = 100
# More rows than an answer has are kept, because some may tie with its last.
KEPT_ROWS = 2 * LIMIT


class Nearest:
    """The nearest rows so far for each query, by their squared distances."""

    def __init__(self, searches: int) -> None:
        self.distances = np.full((searches, KEPT_ROWS), np.inf, np.float32)
        self.ids = np.full((searches, KEPT_ROWS), -1)

    def add(self, distances: Vectors, ids: NDArray[np.int64]) -> None:
        is_nearer = distances < self.distances[:, -1:]
        for query in np.flatnonzero(is_nearer.any(axis=1)):
            candidates = np.concatenate([self.distances[query], distances[query, is_nearer[query]]])
            kept = np.argsort(candidates)[:KEPT_ROWS]
            self.distances[query] = candidates[kept]
            self.ids[query] = np.concatenate([self.ids[query], ids[is_nearer[query]]])[kept]

    def right_rows(self) -> list[set[int]]:
        is_right = self.distances <= self.distances[:, LIMIT - 1, None] * (1 + TIE_SHARE)
        return [set(ids[chosen].tolist()) for ids, chosen in zip(self.ids, is_right, strict=True)]


@dataclass(frozen=True)
class Streamed:
    count: int
    searches: int
    query_seed: int = 8
    metric = L2

    @cached_property
    def queries(self) -> Vectors:
        return around(cluster_centres(CLUSTERS), CLUSTER_NOISE, min(self.searches, SEARCHES_MAX), np.random.default_rng(self.query_seed))

    def chunks(self) -> Iterator[tuple[NDArray[np.int64], NDArray[np.int64], Vectors]]:
        """Yields the columns id, bucket and embedding."""
        centres = cluster_centres(CLUSTERS)
        for first in range(0, self.count, CHUNK_ROWS):
            ids = np.arange(first, min(first + CHUNK_ROWS, self.count))
            random = np.random.default_rng([9, first])
            yield ids, random.permutation(len(ids)) % 100, around(centres, CLUSTER_NOISE, len(ids), random)

    def copy_chunks(self) -> Iterator[bytes]:
        return (copy_rows(*chunk) for chunk in self.chunks())

    @cached_property
    def right_rows(self) -> dict[int, list[set[int]]]:
        """For each filter and query, the rows that pass the filter and are no farther than the exact answer's last row."""
        nearest = {percent: Nearest(len(self.queries)) for percent in FILTERS.values()}
        for ids, buckets, vectors in self.chunks():
            distances = -2 * self.queries @ vectors.T
            distances += np.einsum("ij,ij->i", vectors, vectors)
            distances += np.einsum("ij,ij->i", self.queries, self.queries)[:, None]
            for percent, so_far in nearest.items():
                passing = buckets < percent if percent < 100 else slice(None)
                so_far.add(distances[:, passing], ids[passing])
        return {percent: found.right_rows() for percent, found in nearest.items()}

    def recall(self, percent: int, answers: Sequence[Sequence[int]]) -> float:
        found = (right.intersection(answer) for right, answer in zip(self.right_rows[percent], answers, strict=True))
        return sum(map(len, found)) / (LIMIT * len(answers))

    def with_other_queries(self, number: int) -> "Streamed":
        return replace(self, query_seed=self.query_seed + 1 + number)

    def tenfold(self) -> "Streamed":
        return replace(self, count=10 * self.count)
