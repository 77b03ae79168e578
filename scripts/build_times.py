"""Prints the processor seconds that the program's build took, by part and by crate: `make build-times`.

Reads the messages of `cargo build --message-format json` from standard input, and the records of scripts/record-time.sh. Each record
is of a whole compilation of one crate, so their sum is the cost of a cold build, even if the last build compiled only a few crates.
"""

import collections
import json
import os
import pathlib
import re
import sys

RECORDS = pathlib.Path(os.environ.get("CARGO_TARGET_DIR", "target")) / "build-times"
# Crates that take less are summed up in one line.
LISTED_SECONDS_MIN = 10


def part_of(package: str) -> str:
    if package == "RocksDB":
        return package
    if package.startswith("quire"):
        return "Quire"
    if package.startswith("datafusion"):
        return "DataFusion"
    if package.startswith(("arrow", "parquet", "sqlparser")):
        return "Arrow, Parquet, sqlparser"
    return "other libraries"


def read_record(path: pathlib.Path) -> tuple[str, float] | None:
    """Returns a record's package and processor seconds, or None if the compiler has not ended."""
    fields = path.read_text().split() if path.exists() else []
    return (fields[0], float(fields[1]) + float(fields[2])) if len(fields) == 3 else None


def records_of_build() -> list[str]:
    names = ["program"] + (["rocksdb"] if os.environ.get("ROCKSDB_LIB_DIR") else [])
    for message in map(json.loads, sys.stdin):
        if message["reason"] == "compiler-artifact":
            names += set(re.findall(r"/([0-9a-f]{16})/out/", "\n".join(message["filenames"])))
    return names


def main() -> None:
    records = [read_record(RECORDS / name) for name in records_of_build()]
    parts: dict[str, dict[str, float]] = collections.defaultdict(lambda: collections.defaultdict(float))
    for package, seconds in filter(None, records):
        parts[part_of(package)][package] += seconds
    for part, packages in sorted(parts.items(), key=lambda item: -sum(item[1].values())):
        print(f"{sum(packages.values()):6.0f}  {part}")
        for package, seconds in sorted(packages.items(), key=lambda item: -item[1]):
            if seconds >= LISTED_SECONDS_MIN and package != part:
                print(f"    {seconds:6.0f}  {package}")
        if small := [seconds for seconds in packages.values() if seconds < LISTED_SECONDS_MIN]:
            print(f"    {sum(small):6.0f}  {len(small)} more")
    print(f"{sum(sum(packages.values()) for packages in parts.values()):6.0f}  processor seconds, without what build scripts run")
    if missing := records.count(None):
        sys.exit(f"{missing} crates were compiled without a record, by plain cargo or another RUSTC_WRAPPER: run `make clean build-times`")


if __name__ == "__main__":
    main()
