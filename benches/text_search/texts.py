"""Seeded texts and queries from the definitions of WordNet."""

import random
import re
from collections import Counter
from dataclasses import dataclass

from vectors.data import definitions

DEFINITIONS_PER_TEXT = 2
UNSEALED_ROWS = 50_000
QUERY_WORDS_MAX = 5
# So many of the words that most definitions have are the common ones.
COMMON_WORDS = 50
# A rare word is in so many definitions.
RARE_COUNTS = range(3, 11)
# Queries have words of five letters or more, but not these, which PostgreSQL's configuration `english` leaves out.
STOP_WORDS = {
    "about", "above", "after", "again", "against", "because", "before", "being", "below", "between", "doing", "during", "further",
    "having", "herself", "himself", "itself", "myself", "other", "ourselves", "should", "their", "theirs", "themselves", "there",
    "these", "those", "through", "under", "until", "where", "which", "while", "yours", "yourself", "yourselves",
}


@dataclass(frozen=True)
class Workload:
    """The id of a row is its position in `texts` followed by `later_texts`. `queries` has those of each kind and number of words."""

    texts: list[str]
    later_texts: list[str]
    queries: dict[str, dict[int, list[str]]]

    def all_queries(self, kind: str) -> list[str]:
        return [query for queries in self.queries[kind].values() for query in queries]


def copy_data(texts: list[str], first_id: int) -> bytes:
    """Returns rows of the columns id, bucket and body in COPY's text form. Each hundredth row is in the same bucket."""
    escaped = (text.replace("\\", "\\\\") for text in texts)
    return "".join(f"{row}\t{row % 100}\t{text}\n" for row, text in enumerate(escaped, first_id)).encode()


def generated(rows: int, searches: int) -> Workload:
    sources = definitions()
    counts = Counter(word for source in sources for word in sorted(set(re.findall(r"\b[a-z]{5,}\b", source.lower())) - STOP_WORDS))
    words = {
        "rare": [word for word, count in counts.items() if count in RARE_COUNTS],
        "common": [word for word, _ in counts.most_common(COMMON_WORDS)],
    }
    chance = random.Random(1)
    queries = {
        kind: {length: [" ".join(chance.sample(known, length)) for _ in range(searches)] for length in range(1, QUERY_WORDS_MAX + 1)}
        for kind, known in words.items()
    }
    texts = [". ".join(chance.choices(sources, k=DEFINITIONS_PER_TEXT)) for _ in range(rows + UNSEALED_ROWS)]
    return Workload(texts[:rows], texts[rows:], queries)
