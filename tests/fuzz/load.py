"""Targets for the readers of `quire load`.

A file may be refused. A finding is a crash, no answer, an internal error, or a value that does not fit the type that was inferred for it.
"""

import bz2
import csv
import gzip
import io
import lzma
import os
import pathlib
import random
import re
import tempfile
import zipfile
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from functools import partial

from harness import Failed

from .load_samples import ARROW, WORKBOOK
from .mutation import mutated, overwritten
from .standalone import Target, run_command, strict_node
from .targets import Case
from .wire import ANSWER_SECONDS_MAX, Connection

CSV = 'id,name,price,at,ok\n1,"Lee, ""Ann""\nJosé","1,234.50",2024-01-31T10:30:00.5+01:00,true\n2,,(3.25),1/31/24 6:05 PM Z,n/a\n'
SPREADSHEET = "sep=;\r\nReport;;;\r\n\r\nZip;Größe;Tag;\r\n01234;1.234,5;31.01.2024;\r\n99999;1,5E-03;3rd Feb 2024;\r\n"
TSV = "1\t07:00:01\t123e4567-e89b-12d3-a456-426614174000\t9223372036854775807\r"
JSON_LINES = b'{"id":1,"name":"Jos\\u00e9","price":1.50,"day":"2024-01-31"}\n{"id":-2e3,"tags":[1,{"a":null}],"ok":true}\n'
JSON_ARRAYS = [b"[" + JSON_LINES.replace(b"}\n{", b"},{") + b"]", b' [\r\n  {"a": "],\\"{"},\r\n  {}\r\n]\r\n']
JSON_SHAPES = [
    b'{\n  "id": 1,\n  "tags": ["}", {"a": null}]\n}\n{"id":\n2}\n',
    b'{"id":{"0":1,"1":2},"name":{"0":"Jos\\u00e9","1":null}}',
    b'{"0":{"id":1,"name":"a"},"1":{"id":2,"ok":true}}',
    b'{"columns":["id","name"],"index":["x","y"],"data":[[1,"a"],[2,null]]}',
    b'{"schema":{"fields":[{"name":"id"}]},"data":[{"id":1},{"id":2}]}',
    b'{"type":"FeatureCollection","features":[\n{"type":"Feature","id":1,"properties":{"id":2},"geometry":{"coordinates":[1,2]}}\n]}',
    b'[["id","name"],\n[1,"a"],\n[2,null]]',
]
ESCAPED = [b'id,said\n1,"say \\"hi\\", Bo"\n2,"C:\\\\"\n3,"a\nb"\n', b'"a","b"\n"1",1,"\\""\n"2",2,"x"\n\n(2 rows affected)\n']
DIALECTS = [b"id,name,n\n1,'O\\'Brien, Bo',3\n2,Nestl\x82,7,x\n4\n,All,10\n", b"r\x01n\nTotal N\x0110\na\x013\nb\x017\n"]
DIALECT_OPTIONS = ["--single-quotes", "--ragged-rows", "--escape", "everywhere", "--encoding", "cp850", "--totals", "skip"]
BAD_ROWS = [
    b'id,n,name\n1,1,a\n1,2,"b\nc"\n2,99999,d\n3\n4,x,e\n,5,f\n6,6,g,h\n7,7,i\n8,8,j\n',
    b'{"id":1,"n":1}\n{"id":1}\n{"id":\n{"id":2,"n":99999}\n[3]\n{"id":4,"n":4}\n',
    b'[{"id":1,"n":1},{"id":1},{"id":2,"n":99999},{"id":4,"n":4}]',
]
ARCHIVED = {"a/k=1/0.csv": CSV.encode(), "a/k=2/0.csv": CSV.encode(), "a/_SUCCESS": b"", "__MACOSX/a/._0.csv": b"\0\5"}
REJECTS = "rejects.csv"
EDGE_NUMBERS = b"0 -1 60 0.999999999 1048576 1048577 2958466 4294967295 4294967296 99999999999 1e18 -1e308 1e400 NaN ZZZZZZZ1".split()
FOLDERS = [b"year=2024", b"ield=1.0", b"at=2024-01-31%2010%3A30%3A00", b"name=Jos%C3%A9", b"k=__HIVE_DEFAULT_PARTITION__"]
# File systems allow 255.
FOLDER_BYTES_MAX = 200
# The contents of a nested JSON value are the server's to check. A huge number in place of a JSON object is refused with good reason.
WRONG = re.compile(
    r"internal error|is not a (number|date)|invalid input syntax for type (?!json)|numeric field overflow"
    r"|(?<!is not a JSON object: number )out of range"
)
# For loads whose types are not inferred from the values.
INTERNAL = re.compile(r"internal error")

# Takes the samples, and makes an input.
Change = Callable[[list[bytes], random.Random], bytes]


def text_samples(_: Connection) -> list[bytes]:
    plain = [CSV.encode(), SPREADSHEET.encode("cp1252"), TSV.encode(), JSON_LINES]
    return [*plain * 4, SPREADSHEET.encode("utf-16"), gzip.compress(plain[0], mtime=0), bz2.compress(plain[0]), lzma.compress(plain[0])]


def parquet_samples(connection: Connection) -> list[bytes]:
    query = "SELECT 1 AS id, 'a' AS name, ARRAY[1, 2] AS list, md5('a')::uuid AS token, 1.5::numeric(5,2) AS price"
    return [bytes(connection.run(f"COPY ({query}) TO STDOUT (FORMAT parquet)").copied)]


def zipped(members: dict[str, bytes], compression: int = zipfile.ZIP_DEFLATED) -> bytes:
    out = io.BytesIO()
    with zipfile.ZipFile(out, "w") as archive:
        for name, content in members.items():
            archive.writestr(zipfile.ZipInfo(name), content, compression)
    return out.getvalue()


def any_change(samples: list[bytes], rng: random.Random) -> bytes:
    return mutated(rng.choice(samples), samples, rng)


def binary_change(samples: list[bytes], rng: random.Random) -> bytes:
    """Mostly keeps the length, since a shifted offset ends the reading early."""
    return any_change(samples, rng) if rng.random() < 0.2 else overwritten(rng.choice(samples), rng)


def member_change(members: dict[str, bytes], samples: list[bytes], rng: random.Random) -> bytes:
    """Mostly changes a member or its name and packs it again, so that its checksum is right and its parser is reached."""
    changed, name = dict(members), rng.choice(list(members))
    content = changed.pop(name)
    match rng.randrange(6):
        case 0:
            return binary_change(samples, rng)
        case 1:
            name = mutated(name.encode(), [other.encode() for other in members], rng)[:FOLDER_BYTES_MAX].decode(errors="replace")
        case 2 | 3 if numbers := list(re.finditer(rb'(?<=[">A-Z])[\d.]+(?=["<:])', content)):
            # This keeps XML well-formed: the number is a cell's value, its place, a count or an index.
            start, end = rng.choice(numbers).span()
            content = content[:start] + rng.choice(EDGE_NUMBERS) + content[end:]
        case _:
            content = mutated(content, list(members.values()), rng)
    return zipped(changed | {name: content})


def archives(members: dict[str, bytes], *options: str) -> Target:
    samples = [zipped(members), zipped(members, zipfile.ZIP_STORED)]
    return partial(files, lambda _: samples, ["--table", "loaded", *options], change=partial(member_change, members))


def malformed_rejects(path: pathlib.Path) -> str | None:
    if not path.exists():
        return None
    with path.open(newline="", errors="replace") as file:
        rows = list(csv.reader(file))
    wrong = [row for row in rows[1:] if len(row) != 4 or not row[1].isdigit() or not row[2]]
    return f"the file of rejects has {wrong[0]}" if wrong else None


@contextmanager
def files(
    make_samples: Callable[[Connection], list[bytes]],
    options: list[str],
    quire: pathlib.Path,
    work: pathlib.Path,
    log: pathlib.Path,
    change: Change = any_change,
    wrong: re.Pattern[str] = WRONG,
) -> Iterator[Case]:
    with strict_node(quire, work, log) as server, closing(Connection(server.port, ANSWER_SECONDS_MAX)) as connection:
        samples, file = make_samples(connection), work / "loaded"
        command = [str(quire), "load", str(file), "--url", server.url, *options]

        def load(data: bytes) -> tuple[int, str]:
            file.write_bytes(data)
            (work / REJECTS).unlink(missing_ok=True)
            connection.run("DROP TABLE IF EXISTS loaded")
            done = run_command(command, work, {})
            return done.returncode, done.stderr.decode(errors="replace")

        def run(rng: random.Random) -> tuple[bytes, str | None]:
            data = change(samples, rng)
            status, errors = load(data)
            if status not in (0, 1) or wrong.search(errors):
                return data, f"exit status {status}: {errors}"
            return data, malformed_rejects(work / REJECTS)

        for status, errors in map(load, set(samples)):
            if status != 0:
                raise Failed(f"a sample does not load: {errors}")
        yield run


@contextmanager
def folders(quire: pathlib.Path, work: pathlib.Path, _: pathlib.Path) -> Iterator[Case]:
    def run(rng: random.Random) -> tuple[bytes, str | None]:
        name = mutated(rng.choice(FOLDERS), FOLDERS, rng).translate(None, b"\0/")[:FOLDER_BYTES_MAX]
        with tempfile.TemporaryDirectory(dir=work) as root:
            folder = pathlib.Path(root, "f" + os.fsdecode(name))
            folder.mkdir()
            (folder / "loaded").write_text("field,n\n1,2\n")
            command = [str(quire), "load", f"{root}/*/loaded", "--dry-run"]
            done = run_command(command, work, {})
        return name, None if done.returncode in (0, 1) else f"exit status {done.returncode}: {done.stderr!r}"

    yield run


DELTA_COMMIT = rb"""{"protocol":{"minReaderVersion":3,"readerFeatures":["deletionVectors"]}}
{"metaData":{"schemaString":"{\"fields\":[{\"name\":\"k\",\"type\":\"decimal(5,2)\"}]}","partitionColumns":["k"]}}
{"add":{"path":"a%20b.parquet","partitionValues":{"k":"1.50"},"deletionVector":{"cardinality":0}}}
{"remove":{"path":"old.parquet"}}
"""


@contextmanager
def delta_logs(quire: pathlib.Path, work: pathlib.Path, log: pathlib.Path) -> Iterator[Case]:
    with strict_node(quire, work, log) as server, closing(Connection(server.port, ANSWER_SECONDS_MAX)) as connection:
        (work / "loaded" / "_delta_log").mkdir(parents=True)
        (work / "loaded" / "a b.parquet").write_bytes(parquet_samples(connection)[0])

        def load(commit: bytes) -> tuple[int, bytes]:
            (work / "loaded" / "_delta_log" / f"{0:020}.json").write_bytes(commit)
            done = run_command([str(quire), "load", str(work / "loaded"), "--dry-run"], work, {})
            return done.returncode, done.stderr

        def run(rng: random.Random) -> tuple[bytes, str | None]:
            commit = any_change([DELTA_COMMIT], rng)
            status, errors = load(commit)
            return commit, None if status in (0, 1) else f"exit status {status}: {errors!r}"

        status, errors = load(DELTA_COMMIT)
        if status != 0:
            raise Failed(f"the sample does not load: {errors!r}")
        yield run


LOAD_TARGETS: dict[str, Target] = {
    "load-text": partial(files, text_samples, []),
    "load-folders": folders,
    "load-delta-logs": delta_logs,
    "load-parquet-footers": partial(files, parquet_samples, ["--dry-run"]),
    "load-json-arrays": partial(files, lambda _: JSON_ARRAYS, []),
    "load-json-shapes": partial(files, lambda _: JSON_SHAPES, []),
    "load-escapes": partial(files, lambda _: ESCAPED, []),
    "load-dialects": partial(files, lambda _: DIALECTS, DIALECT_OPTIONS),
    "load-rejects": partial(files, lambda _: BAD_ROWS, ["--rejects", REJECTS, "--primary-key", "id", "--type", "n=smallint"], wrong=INTERNAL),
    "load-workbooks": archives(WORKBOOK, "--totals", "skip"),
    "load-archives": archives(ARCHIVED),
    "load-arrow": partial(files, lambda _: ARROW, ["--dry-run"], change=binary_change, wrong=INTERNAL),
}
