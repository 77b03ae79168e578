"""Three storage nodes with TPC-H in segments, in a directory that a later run can use again."""

import argparse
import contextlib
import json
from collections.abc import Iterator

import harness
from harness.servers import Cluster, Unfit, running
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
    storage = Cluster(args.quire, work, args.logs, (work / "objects").as_uri(), compute_nodes=0)
    if is_loaded := (work / LOADED).exists():
        before = json.loads((work / LOADED).read_text())
        if before["scale"] != args.scale:
            raise Unfit(f"{work} has scale {before['scale']:g}, not {args.scale:g}")
        storage.port = before["port"]
    elif any(work.iterdir()):
        raise Unfit(f"{work} is not empty, and has no finished load")
    with running(storage):
        # The small tables would wait a minute for their segments.
        storage.start("--seal-age", "1s")
        if not is_loaded:
            with team(args, storage, "load", 1) as loader:
                harness.tool(args.quire, "tpch", "load", "--url", loader.url, "--scale", f"{args.scale:g}")
            storage.wait_sealed(REST_SECONDS_MAX)
            rest(storage.pids, REST_SECONDS_MAX)
            (work / LOADED).write_text(json.dumps({"scale": args.scale, "port": storage.port}) + "\n")
        yield storage
