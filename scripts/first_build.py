"""first_build.py COMMAND…: runs the first build of the program, and says how long it will take and how far it is."""

import collections
import os
import resource
import subprocess
import sys
import time

from build_times import RECORDS, part_of, read_record

# Processor seconds on a Xeon at 2 GHz, from `make build-times`.
SECONDS = {"RocksDB": 290, "other libraries": 950, "Arrow, Parquet, sqlparser": 540, "DataFusion": 900, "Quire": 1600}
# Crates wait for each other, so more processors than this shorten the build little.
USEFUL_PROCESSORS_MAX = 4
REPORT_SECONDS = 60


def packages_by_part() -> dict[str, set[str]]:
    command = ["cargo", "tree", "--quiet", "--package", "quire", "--edges", "normal,build", "--prefix", "none"]
    packages = {line.split()[0] for line in subprocess.check_output(command, text=True).splitlines()}
    parts = collections.defaultdict(set)
    for package in packages | {"RocksDB"}:
        parts[part_of(package)].add(package)
    return parts


def seconds_left(parts: dict[str, set[str]]) -> float:
    """Estimates the remaining processor seconds from the share of each part's packages that have no record yet."""
    built = {package for package, _ in filter(None, map(read_record, RECORDS.glob("*")))}
    return sum(SECONDS[part] * len(packages - built) / len(packages) for part, packages in parts.items())


def main() -> int:
    parts, processors = packages_by_part(), os.cpu_count() or 1
    total = max(seconds_left(parts), 1)
    minutes = max(total / min(processors, USEFUL_PROCESSORS_MAX) / 60, 1)
    print(f"The first build takes about {minutes:.0f} minutes on {processors} processors at 2 GHz, and less on faster ones.")
    print("With a program that is built already, `make demo QUIRE=path` starts at once.", flush=True)
    started = time.monotonic()
    # Make's job server is a pair of inherited file descriptors.
    with subprocess.Popen(sys.argv[1:], close_fds=False) as build:
        while True:
            try:
                status = build.wait(REPORT_SECONDS)
                break
            except subprocess.TimeoutExpired:
                done = 1 - seconds_left(parts) / total
                print(f"== about {done:.0%} built after {(time.monotonic() - started) / 60:.0f} min", flush=True)
    if status == 0:
        usage = resource.getrusage(resource.RUSAGE_CHILDREN)
        print(f"== built in {(time.monotonic() - started) / 60:.0f} minutes, {usage.ru_utime + usage.ru_stime:.0f} processor seconds")
    return status


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(130)
