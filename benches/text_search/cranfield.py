"""The Cranfield collection: abstracts on aeronautics, questions, and which abstracts answer each."""

import math
import pathlib
import re
import statistics
from collections.abc import Sequence
from dataclasses import dataclass

from harness import expect
from vectors.report import Figures
from vectors.workload import LIMIT

FILES = ("cran.all.1400", "cran.qry", "cranqrel")


def discounted(gains: Sequence[int]) -> float:
    return sum(gain / math.log2(place + 2) for place, gain in enumerate(gains[:LIMIT]))


@dataclass(frozen=True)
class Collection:
    """The id of a text is its position in `texts`. `gains` has, for each question, the gain of each text that is relevant."""

    texts: list[str]
    questions: list[str]
    gains: list[dict[int, int]]

    def quality(self, method: str, answers: Sequence[Sequence[int]]) -> Figures:
        """Yields the mean nDCG of the first ten, with equal gains for all relevant texts and with their grades."""
        equal = [dict.fromkeys(gains, 1) for gains in self.gains]
        for title, judged in {"any grade": equal, "graded": self.gains}.items():
            shares = (
                discounted([gains.get(text, 0) for text in answer]) / discounted(sorted(gains.values(), reverse=True))
                for gains, answer in zip(judged, answers, strict=True)
            )
            yield f"nDCG {method}, {title}", statistics.mean(shares)


def bodies(file: pathlib.Path) -> list[str]:
    """Returns the field .W of each record. An abstract begins with its title."""
    records = re.split(r"^\.I .*$", file.read_text(), flags=re.MULTILINE)[1:]
    # A few abstracts have stray marks of fields within them.
    return [" ".join(re.sub(r"^\.[ABW]$", "", record.partition("\n.W")[2], flags=re.MULTILINE).split()) for record in records]


def read(folder: pathlib.Path) -> Collection:
    texts, questions = (bodies(folder / name) for name in FILES[:2])
    expect("the abstracts and questions of the Cranfield collection", [len(texts), len(questions)], [1400, 225])
    gains: list[dict[int, int]] = [{} for _ in questions]
    for line in filter(str.strip, (folder / FILES[2]).read_text().splitlines()):
        # Questions are numbered by their order here, not by their field .I.
        question, text, grade = map(int, line.split())
        # The grades go from 1, a complete answer, to 4. One text of each question has -1, and does not count.
        if grade > 0:
            gains[question - 1][text - 1] = 5 - grade
    return Collection(texts, questions, gains)
