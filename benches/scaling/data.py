"""Three storage nodes with TPC-H in segments, in a directory that a later run can use again."""

import argparse
import contextlib
import json
from collections.abc import Iterator

import harness
from harness import Cluster, Failed
from tpch.memory import rest

from .team import team

# Written after the load. It has the scale, and the first port: a storage node's address cannot change.
LOADED = "loaded.json"
# Of seals and merges after the load.
REST_SECONDS_MAX = 300.0


@contextlib.contextmanager
def loaded(args: argparse.Namespace) -> Iterator[Cluster]:
    work = (args.data or args.work).resolve()
    work.mkdir(parents=True, exist_ok=True)
    before = {"port": 0}
    if is_loaded := (work / LOADED).exists():
        before = json.loads((work / LOADED).read_text())
        if before["scale"] != args.scale:
            raise Failed(f"{work} has scale {before['scale']:g}, not {args.scale:g}")
    elif any(work.iterdir()):
        raise Failed(f"{work} is not empty, and has no finished load")
    # The small tables would wait a minute for their segments.
    with Cluster(args.quire, work, args.logs, compute_nodes=0, storage_flags=("--seal-age", "1s"), port=before["port"]) as storage:
        if not is_loaded:
            with team(args, storage, "load", 1) as loader:
                harness.tool(args.quire, "tpch", "load", "--url", loader.url, "--scale", f"{args.scale:g}")
            storage.wait_sealed(REST_SECONDS_MAX)
            rest(storage.pids, REST_SECONDS_MAX)
            (work / LOADED).write_text(json.dumps({"scale": args.scale, "port": storage.port}) + "\n")
        yield storage
