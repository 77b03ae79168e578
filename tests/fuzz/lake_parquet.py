"""The target for Parquet files in the lake. A file may be refused; a finding is an internal error, or a sound file that is then read wrongly."""

import itertools
import pathlib
import random
from collections.abc import Iterator
from contextlib import closing, contextmanager

from harness import Failed

from .load import binary_change, parquet_samples
from .standalone import Target, strict_node
from .targets import Case, internal
from .wire import ANSWER_SECONDS_MAX, Answer, Connection

# Enough rows for texts to keep their dictionary.
REPETITIVE = "SELECT n AS id, nullif(n % 7, 3)::numeric(5,2) AS price, 'kind ' || n % 3 AS kind FROM generate_series(1, 1100) n"


@contextmanager
def lake_parquet(quire: pathlib.Path, work: pathlib.Path, log: pathlib.Path) -> Iterator[Case]:
    folder = work / "files"
    folder.mkdir(parents=True)
    with (
        strict_node(quire, work, log, "--lake", f"files={folder}") as server,
        closing(Connection(server.port, ANSWER_SECONDS_MAX)) as connection,
    ):
        samples = [*parquet_samples(connection), bytes(connection.run(f"COPY ({REPETITIVE}) TO STDOUT (FORMAT parquet)").copied)]
        numbers = itertools.count()

        def read(data: bytes) -> Answer:
            # With a new name, nothing comes from a cache.
            file = folder / f"{next(numbers)}.parquet"
            file.write_bytes(data)
            answer = connection.run(f"SELECT * FROM read_parquet('files/{file.name}') LIMIT 2000")
            file.unlink()
            return answer

        def check_samples() -> None:
            answers = [read(sample) for sample in samples]
            if [len(answer.rows) for answer in answers] != [1, 1100]:
                raise Failed(f"the samples are not read: {[answer.errors for answer in answers]}")

        def run(rng: random.Random) -> tuple[bytes, str | None]:
            data = binary_change(samples, rng)
            return data, internal(read(data))

        check_samples()
        yield run
        check_samples()


LAKE_PARQUET_TARGETS: dict[str, Target] = {"lake-parquet": lake_parquet}
