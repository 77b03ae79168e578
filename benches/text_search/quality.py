"""How well searches by words, by vectors and by both answer the questions of the Cranfield collection."""

import argparse
import contextlib
import hashlib
import math
from collections.abc import Iterator

import bm25s
import numpy as np
import psycopg
from harness import Cluster
from vectors import data
from vectors.measure import folders
from vectors.report import Figures
from vectors.workload import LIMIT

from .cranfield import Collection
from .session import Connection, column, connected, create_index, is_best, require_index, rows

K1 = 1.2
B = 0.75
# Quire keeps a length in one byte, which is exact up to here. The oracle has exact lengths.
EXACT_LEXEMES_MAX = 40
# Both add in single precision.
SCORE_TOLERANCE = 1e-4
# Scoring all texts without the index parses each, so only one in so many questions is checked in that way.
CHECKED_EVERY = 10

BY_WORDS = f"SELECT id FROM doc ORDER BY body <@> %s::text LIMIT {LIMIT}"
BY_VECTORS = f"SELECT id FROM doc ORDER BY embedding <=> %s::vector LIMIT {LIMIT}"
# The query of docs/guide/vectors.md.
BY_BOTH = f"""
WITH by_meaning AS (
    SELECT id, row_number() OVER (ORDER BY embedding <=> $1) AS place FROM doc ORDER BY embedding <=> $1 LIMIT 50
), by_words AS (
    SELECT id, row_number() OVER (ORDER BY body <@> $2) AS place FROM doc ORDER BY body <@> $2 LIMIT 50
)
SELECT id, sum(1.0 / (60 + place)) AS score
FROM (SELECT * FROM by_meaning UNION ALL SELECT * FROM by_words) ranked
GROUP BY id ORDER BY score DESC, id LIMIT {LIMIT}
"""


def embeddings(texts: list[str], threads: int) -> list[str]:
    """Returns the texts' vectors in their text form."""
    digest = hashlib.sha256("\n".join(texts).encode()).hexdigest()[:16]
    vectors = data.cached(f"texts-{digest}", lambda: data.embedded(texts, threads))
    return [f"[{','.join(map(str, vector))}]" for vector in vectors]


@contextlib.contextmanager
def loaded(args: argparse.Namespace, collection: Collection, with_vectors: bool) -> Iterator[Connection]:
    vectors = embeddings(collection.texts, args.threads) if with_vectors else None
    with Cluster(args.quire, *folders(args, "cranfield")) as cluster, connected(cluster.url) as connection:
        rows(connection, "CREATE EXTENSION vector")
        rows(connection, "CREATE TABLE doc (id bigint PRIMARY KEY, body text, embedding vector(384))")
        rows(connection, "CREATE INDEX ON doc USING hnsw (embedding vector_cosine_ops)")
        create_index(connection)
        with connection.cursor().copy("COPY doc FROM STDIN") as copy:
            for number, text in enumerate(collection.texts):
                copy.write_row([number, text, vectors[number] if vectors else None])
        yield connection


def lexemes(connection: Connection, text: str) -> list[str]:
    """Returns each of Quire's lexemes as often as the text has it."""
    counts = rows(connection, "SELECT lexeme, cardinality(positions) FROM unnest(to_tsvector('english', %s::text))", text)
    return [lexeme for lexeme, count in counts for _ in range(count)]


class Oracle:
    """The scores of bm25s over Quire's lexemes, with the sign and the factor k1 + 1 that `<@>` has."""

    def __init__(self, connection: Connection, collection: Collection) -> None:
        texts = [lexemes(connection, text) for text in collection.texts]
        self.short_texts = [number for number, text in enumerate(texts) if len(text) <= EXACT_LEXEMES_MAX]
        index = bm25s.BM25(method="lucene", k1=K1, b=B)
        index.index(texts, show_progress=False)
        self.scores = [-(K1 + 1) * index.get_scores(lexemes(connection, question)) for question in collection.questions]

    def answers(self) -> list[list[int]]:
        return [[text for text in np.argsort(scores, kind="stable")[:LIMIT].tolist() if scores[text] < 0] for scores in self.scores]


def by_words(connection: Connection, collection: Collection, oracle: Oracle) -> Figures:
    require_index(connection, BY_WORDS, collection.questions[0])
    answers = [column(connection, BY_WORDS, question) for question in collection.questions]
    yield from collection.quality("by words", answers)
    yield "Questions without an answer", answers.count([])

    scored = "SELECT id, body <@> %s::text FROM doc"
    short = f"{scored} WHERE id IN ({', '.join(map(str, oracle.short_texts))})"
    are_close = [
        math.isclose(score, expected[text], rel_tol=SCORE_TOLERANCE)
        for question, expected in zip(collection.questions, oracle.scores, strict=True)
        for text, score in rows(connection, short, question)
    ]
    yield "Scores compared with the oracle's", len(are_close)
    yield "Wrong scores", are_close.count(False)

    checked = list(zip(collection.questions, answers, strict=True))[::CHECKED_EVERY]
    wrong = sum(not is_best(answer, dict(rows(connection, scored, question)), LIMIT) for question, answer in checked)
    yield "Wrong answers, beside the scores of all texts", wrong


def by_vectors(connection: Connection, collection: Collection, threads: int) -> Figures:
    vectors = embeddings(collection.questions, threads)
    yield from collection.quality("by vectors", [column(connection, BY_VECTORS, vector) for vector in vectors])
    cursor = psycopg.RawCursor(connection)
    answers = [[row[0] for row in cursor.execute(BY_BOTH.encode(), pair)] for pair in zip(vectors, collection.questions, strict=True)]
    yield from collection.quality("by words and vectors", answers)
