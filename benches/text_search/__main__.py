"""Quality and speed of ranked text search, beside bm25s, tantivy and PostgreSQL's ts_rank: `make bench WHAT=text-search`.

Exits non-zero when a statement fails, an answer is wrong or a search does not use its index, not when a bar is missed.
"""

import argparse

import harness
from vectors.report import Bar, collected, table

from . import cranfield, quality, speed, texts

# The part `fusion` includes `quality`, and `unsealed` includes `quire`.
PARTS = ["quality", "fusion", "quire", "unsealed", "tantivy", "postgresql"]
# The filter of 1 % should leave more rows than an answer has.
ROWS_MIN = 5000
# The figures that count wrong answers begin with this.
WRONG = "Wrong"

QUALITY_BARS = [Bar("nDCG by words, any grade", 0.37, is_minimum=True), Bar(WRONG, 0)]
TANTIVY_BARS = [Bar("Query, ", 3, is_ratio=True), Bar("Time with unsealed rows", 2), Bar(WRONG, 0)]
POSTGRESQL_BARS = [Bar("Query, ", 0.1, is_ratio=True)]

Columns = dict[str, dict[str, float]]


def arguments() -> argparse.Namespace:
    made = harness.parser("text-search", __doc__)
    harness.option(made, "cranfield", None, type=harness.path, help=f"a folder with {', '.join(cranfield.FILES)}")
    harness.option(made, "rows", 1_000_000, type=int, help="the texts whose search is timed")
    harness.option(made, "searches", 10, type=int, help="queries of each length, for rare and for common words")
    harness.option(made, "only", PARTS, nargs="+", choices=PARTS, help="the parts to run")
    harness.option(made, "skip", [], nargs="+", choices=PARTS, help="parts to leave out, with those that need them")
    harness.option(made, "timeout", 600.0, type=float, help="seconds to wait for the index and for seals")
    args = made.parse_args()
    if args.searches < 1 or args.rows < ROWS_MIN:
        made.error(f"at least one search and {ROWS_MIN} rows are needed")
    if args.cranfield and (missing := [name for name in cranfield.FILES if not (args.cranfield / name).is_file()]):
        made.error(f"{args.cranfield} lacks {', '.join(missing)}")
    return args


def measure_quality(args: argparse.Namespace, with_vectors: bool) -> Columns:
    collection = cranfield.read(args.cranfield)
    with quality.loaded(args, collection, with_vectors) as connection:
        oracle = quality.Oracle(connection, collection)
        quire = collected("Cranfield, Quire", quality.by_words(connection, collection, oracle))
        if with_vectors:
            quire |= collected("Cranfield, Quire", quality.by_vectors(connection, collection, args.threads))
    columns = {"Quire": quire, "bm25s": dict(collection.quality("by words", oracle.answers()))}
    heading = f"Cranfield: {len(collection.texts):,} texts, {len(collection.questions)} questions"
    print(f"\n{table(heading, columns, QUALITY_BARS)}\n", flush=True)
    return columns


def measure_speed(args: argparse.Namespace, parts: set[str]) -> Columns:
    work = texts.generated(args.rows, args.searches)
    quire = collected("Quire", speed.quire(args, work, "unsealed" in parts)) if parts & {"quire", "unsealed"} else {}
    tantivy = collected("tantivy", speed.of_tantivy(args, work)) if "tantivy" in parts else {}
    print(f"\n{table(f'{args.rows:,} texts', {'Quire': quire, 'tantivy': tantivy}, TANTIVY_BARS)}\n", flush=True)
    postgresql = collected("PostgreSQL", speed.postgresql(args, work)) if "postgresql" in parts else {}
    if postgresql:
        columns = {"Quire": {title: quire[title] for title in postgresql if title in quire}, "ts_rank with GIN": postgresql}
        print(f"\n{table(f'{args.rows:,} texts', columns, POSTGRESQL_BARS)}\n", flush=True)
    return {"Quire": quire, "tantivy": tantivy, "PostgreSQL": postgresql}


def measured(args: argparse.Namespace) -> None:
    parts = set(args.only) - set(args.skip)
    if "quality" in args.skip:
        parts.discard("fusion")
    if "quire" in args.skip:
        parts.discard("unsealed")
    reports = {}
    if parts & {"quality", "fusion"}:
        if args.cranfield:
            reports["quality"] = measure_quality(args, "fusion" in parts)
        else:
            print("quality and fusion are skipped: --cranfield names no folder with the Cranfield collection", flush=True)
    if parts - {"quality", "fusion"}:
        reports["speed"] = measure_speed(args, parts)
    sizes = {"rows": args.rows, "searches": args.searches}
    harness.save(harness.conditions("text_search", args) | sizes | {"figures": reports}, args.out, "text-search")
    wrong = [title for columns in reports.values() for title, count in columns["Quire"].items() if title.startswith(WRONG) and count]
    harness.require(not wrong, "; ".join(wrong))


if __name__ == "__main__":
    harness.conduct("text-search", arguments(), measured)
