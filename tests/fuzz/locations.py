"""Targets for the lake's locations: the operator's file, and the paths and globs that storage checks."""

import pathlib
import random
from collections.abc import Iterator
from contextlib import closing, contextmanager

from harness import Failed, PageServer

from .grpc import Channel, proto
from .mutation import mutated
from .standalone import Target, run_command, single_node
from .targets import Case
from .wire import HOST

LIST, READ = b"/quire.v1.Files/List", b"/quire.v1.Files/Read"
OUTSIDE = b"beyond-the-location"


@contextmanager
def lake_files(quire: pathlib.Path, work: pathlib.Path, log: pathlib.Path) -> Iterator[Case]:
    """The page server reads the file, and then ends at its object store, which is none. It sends no request until then."""
    sample = (
        f'[sales]\nurl = "s3://sales/data/"\nendpoint = "http://{HOST}:1"\nregion = "here"\nanonymous = true\n\n'
        f'[local]\nurl = "files"\nwritable = true\ncatalog = "http://{HOST}:1/api"\nwarehouse = "w"\ncatalog_token_file = "token"\n'
    ).encode()
    (work / "files").mkdir()
    (work / "token").write_text("token")
    command = PageServer(quire, f"{HOST}:1", "none://", log, "--lake-file", "lake.toml", "--touch-memory", "0").command

    def start(text: bytes) -> tuple[int, bytes]:
        (work / "lake.toml").write_bytes(text)
        done = run_command(command, work, {})
        with log.open("ab") as out:
            out.write(done.stderr)
        return done.returncode, done.stderr

    def run(rng: random.Random) -> tuple[bytes, str | None]:
        text = mutated(sample, [sample], rng)
        status, errors = start(text)
        return text, None if status == 1 else f"exit status {status}: {errors.decode(errors='replace')}"

    if b"is no object store" not in (errors := start(sample)[1]):
        raise Failed(f"the unchanged file is refused: {errors!r}")
    yield run


@contextmanager
def lake_paths(quire: pathlib.Path, work: pathlib.Path, log: pathlib.Path) -> Iterator[Case]:
    """No listing may name the file beside the location, and no read may return its bytes."""
    lake, beside = work / "lake", work / "lake2"
    (lake / "k=1").mkdir(parents=True)
    beside.mkdir()
    (lake / "k=1" / "a b.csv").write_bytes(b"x" * len(OUTSIDE))
    (beside / "x").write_bytes(OUTSIDE)
    (beside / OUTSIDE.decode()).touch()
    (lake / ".link").symlink_to(beside)
    samples = [b"k=1/a b.csv", b"**/[a-c]?*.csv", b"../lake2/x", b"k=1/%2e%2e/../lake2/", b".link/x", b"*/*"]
    samples.append(b"file://%b/x" % bytes(beside))
    with single_node(quire, work, log, "--lake", lake) as dev:

        def ask(path: bytes) -> bytes:
            file = proto((1, path), (2, len(OUTSIDE)))
            replies = b""
            for call, request in [(LIST, proto((1, b"lake"), (2, path))), (READ, proto((1, b"lake"), (2, file), (4, len(OUTSIDE))))]:
                with closing(Channel(dev.storage_port)) as channel:
                    replies += channel.call(call, {}, request).data
            return replies

        def run(rng: random.Random) -> tuple[bytes, str | None]:
            path = mutated(rng.choice(samples), samples, rng)
            return path, "the path has left the location" if OUTSIDE in ask(path) else None

        if b"x" * len(OUTSIDE) not in ask(samples[0]):
            raise Failed("the unchanged path is not read")
        yield run


LOCATION_TARGETS: dict[str, Target] = {"lake-files": lake_files, "lake-paths": lake_paths}
