"""The two vector stores of langchain-postgres, PGVector and PGVectorStore, with embeddings that are made from a hash."""

import os
import random
from functools import cache, partial
from typing import Any

from checks import Check, run
from langchain_core.embeddings import Embeddings
from langchain_postgres import Column, PGEngine, PGVector, PGVectorStore
from langchain_postgres.v2.hybrid_search_config import HybridSearchConfig, reciprocal_rank_fusion
from langchain_postgres.v2.indexes import HNSWIndex, HNSWQueryOptions, IVFFlatIndex

URL = "postgresql+{}://{PGUSER}@{PGHOST}:{PGPORT}/{PGDATABASE}"
# Quire searches by codes only in a table of more than 1,000 rows and at least 64 dimensions.
ROWS, DIMENSIONS = 1200, 64
TEXTS = [f"note {number} about topic{number % 40}" for number in range(ROWS)]
METADATA = [{"page": number, "topic": f"topic{number % 40}"} for number in range(ROWS)]
IDS = [f"00000000-0000-0000-0000-{number:012}" for number in range(ROWS)]
FILTERS = {
    "no filter": None,
    "$eq": {"topic": "topic7"},
    "$in": {"topic": {"$in": ["topic1", "topic2"]}},
    "$between": {"page": {"$between": [100, 140]}},
    "$like": {"topic": {"$like": "topic3%"}},
    "$or": {"$or": [{"page": {"$lt": 5}}, {"topic": {"$eq": "topic9"}}]},
}


class HashedEmbeddings(Embeddings):
    """Gives each text a random vector, which is the same in every run."""

    def embed_query(self, text: str) -> list[float]:
        numbers = random.Random(text)
        return [numbers.uniform(-1, 1) for _ in range(DIMENSIONS)]

    def embed_documents(self, texts: list[str]) -> list[list[float]]:
        return [self.embed_query(text) for text in texts]


@cache
def engine() -> Any:
    return PGEngine.from_connection_string(URL.format("asyncpg", **os.environ))


@cache
def store(name: str) -> Any:
    """Returns the store of this class, and creates its tables at the first call."""
    if name == "PGVector":
        return PGVector(HashedEmbeddings(), connection=URL.format("psycopg", **os.environ), embedding_length=DIMENSIONS)
    columns = [Column("page", "integer"), Column("topic", "text")]
    engine().init_vectorstore_table("notes", DIMENSIONS, metadata_columns=columns)
    options = {"metadata_columns": ["page", "topic"], "index_query_options": HNSWQueryOptions(ef_search=400)}
    return PGVectorStore.create_sync(engine(), HashedEmbeddings(), "notes", **options)


def added(name: str) -> int:
    return len(store(name).add_texts(TEXTS, METADATA, ids=IDS))


def searched(name: str, condition: object) -> str:
    found = store(name).similarity_search_with_score(TEXTS[7], k=4, filter=condition)
    assert len(found) == 4, found
    return str([(document.metadata["page"], round(abs(score), 3)) for document, score in found])


def varied(name: str) -> str:
    return str([document.id for document in store(name).max_marginal_relevance_search(TEXTS[7], k=3, fetch_k=10)])


def replaced_and_deleted(name: str) -> None:
    store(name).add_texts(["another text"], [METADATA[3]], ids=[IDS[3]])
    assert [document.page_content for document in store(name).get_by_ids([IDS[3]])] == ["another text"]
    assert store(name).similarity_search("another text", k=1)[0].id == IDS[3]
    store(name).delete([IDS[3]])
    assert store(name).similarity_search("another text", k=1)[0].id != IDS[3]


def indexed(index: Any) -> None:
    """Checks only the first row of a search, because the others are approximate on both servers."""
    notes = store("PGVectorStore")
    notes.apply_vector_index(index, name="nearby")
    assert notes.is_valid_index("nearby")
    notes.reindex("nearby")
    found = notes.similarity_search(TEXTS[7], k=4)
    assert len(found) == 4 and found[0].id == IDS[7], found
    notes.drop_vector_index("nearby")
    assert not notes.is_valid_index("nearby")


def by_words_and_vectors() -> str:
    config = HybridSearchConfig(tsv_column="words", fusion_function=reciprocal_rank_fusion)
    engine().init_vectorstore_table("hybrid", DIMENSIONS, hybrid_search_config=config)
    hybrid = PGVectorStore.create_sync(engine(), HashedEmbeddings(), "hybrid", hybrid_search_config=config)
    hybrid.add_texts(TEXTS[:40], ids=IDS[:40])
    hybrid.apply_hybrid_search_index()
    return str(sorted(document.page_content for document in hybrid.similarity_search("topic7", k=3)))


def collection_deleted() -> None:
    store("PGVector").delete_collection()
    store("PGVector").create_collection()
    assert not store("PGVector").similarity_search(TEXTS[7])
    store("PGVector").drop_tables()


def main() -> None:
    checks: dict[str, Check] = {}
    for name in ("PGVector", "PGVectorStore"):
        checks[f"{name} adds texts"] = partial(added, name)
        checks |= {f"{name} searches, {label}": partial(searched, name, condition) for label, condition in FILTERS.items()}
        checks[f"{name} searches for varied results"] = partial(varied, name)
        checks[f"{name} replaces and deletes"] = partial(replaced_and_deleted, name)
    checks["PGVector deletes its collection"] = collection_deleted
    checks["PGVectorStore with HNSW"] = partial(indexed, HNSWIndex())
    checks["PGVectorStore with IVFFlat"] = partial(indexed, IVFFlatIndex(lists=4))
    checks["PGVectorStore searches by words and vectors"] = by_words_and_vectors
    run(checks)


if __name__ == "__main__":
    main()
