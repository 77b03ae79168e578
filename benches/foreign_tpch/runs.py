"""The parts: the first run beside DuckDB's, warm runs beside Quire's own tables, and a run on three compute nodes."""

import contextlib
import statistics

import harness
from cold.peer import Peer
from cold.stage import GREETING, REST_SECONDS_MAX, SEAL_SECONDS_MAX
from harness import require, since
from scaling.team import DISTRIBUTED, FALLBACKS, TASKS, team
from tpch import memory, texts
from tpch.engines import Settings
from tpch.measure import Lane, measure_query

from .stage import Stage, folder_in_bucket

FIRST_RATIO_MAX = 1.5
WARM_RATIO_MAX = 1.3
NODES = 3
OWN = "own tables"


def verdict(writer: str, ours_ms: list[float], whose: str, theirs_ms: list[float], bar: float) -> str:
    ratio = sum(ours_ms) / sum(theirs_ms)
    return f"files of {writer}: {ratio:.2f} of the time of {whose}, bar {bar:g}: {'met' if ratio <= bar else 'MISSED'}"


def first_of_quire(stage: Stage, writer: str) -> list[float]:
    stage.cluster.stop()
    stage.cluster.empty_caches()
    stage.cluster.start()
    with contextlib.closing(stage.connect(writer)) as system:
        system.run(GREETING)
        stage.store.reset()
        return stage.run_each(f"Quire on the files of {writer}", system)


def first_of_duckdb(stage: Stage, writer: str) -> list[float]:
    args = stage.args
    settings = Settings("duckdb", args.threads, args.work, args.work)
    with contextlib.closing(Peer(settings, args.timeout, stage.store, folder_in_bucket(writer))) as system:
        stage.store.reset()
        return stage.run_each(f"DuckDB on the files of {writer}", system)


def first(stage: Stage) -> str:
    """Each engine starts with empty caches, and runs each query once. What an earlier query has fetched, a later one finds."""
    runs: dict[str, list[list[float]]] = {}
    traffic = {}
    for writer in stage.args.writers * stage.args.first_runs:
        for engine, run in (("Quire", first_of_quire), ("DuckDB", first_of_duckdb)):
            runs.setdefault(f"{engine}/{writer}", []).append(run(stage, writer))
            traffic[f"{engine}/{writer}"] = stage.store.seen()
    times = {name: [statistics.median(of_query) for of_query in zip(*of_name, strict=True)] for name, of_name in runs.items()}
    moved = [f"{name}: {sum(seen['requests'].values())} requests, {seen['get_bytes'] / 1e6:.0f} MB" for name, seen in traffic.items()]
    verdicts = [verdict(one, times[f"Quire/{one}"], "DuckDB", times[f"DuckDB/{one}"], FIRST_RATIO_MAX) for one in stage.args.writers]
    return stage.report("first", times, moved + verdicts, traffic=traffic)


def warm(stage: Stage) -> str:
    """Each query runs in turn on Quire's own tables and on each writer's files."""
    args, cluster = stage.args, stage.cluster
    harness.tool(args.quire, "tpch", "load", "--url", cluster.url, "--scale", f"{args.scale:g}")
    cluster.wait_sealed(SEAL_SECONDS_MAX)
    memory.rest(cluster.pids, REST_SECONDS_MAX)
    lanes = []
    with contextlib.ExitStack() as stack:
        for name, schema in ({OWN: "public"} | {writer: writer for writer in args.writers}).items():
            system = stack.enter_context(contextlib.closing(stage.connect(schema)))
            stage.run_each(name, system)
            lanes.append(Lane(name, system, stage.again.texts, args.repeats))
        for number in texts.NUMBERS:
            measure_query(lanes, number, stage.again.references[number])
    problems = [f"Q{result.query}, {lane.name}: {result.problem}" for lane in lanes for result in lane.results.values() if result.bad]
    require(not problems, "\n".join(problems))
    times = {lane.name: [result.median_ms or 0.0 for result in lane.results.values()] for lane in lanes}
    return stage.report("warm", times, [verdict(one, times[one], OWN, times[OWN], WARM_RATIO_MAX) for one in args.writers])


def nodes(stage: Stage) -> str:
    """Each query is distributed over new compute nodes. They share the processors, so only the answers count."""
    times = {}
    with team(stage.args, stage.cluster, "three", NODES) as three:
        for writer in stage.args.writers:
            before = [three.metrics(node) for node in range(NODES)]
            with contextlib.closing(stage.connect(writer, three.url)) as system:
                system.run("SET quire.distribute = 'always'")
                times[writer] = stage.run_each(f"{NODES} nodes on the files of {writer}", system)
            after = [three.metrics(node) for node in range(NODES)]
            distributed = since(before[0], after[0], DISTRIBUTED)
            require(distributed >= len(texts.NUMBERS), f"only {distributed} queries over the files of {writer} are distributed")
            require(not since(before[0], after[0], FALLBACKS), f"a query over the files of {writer} has fallen back to the local plan")
            require(all(since(before[node], after[node], TASKS) for node in range(1, NODES)), "a node has had no task")
    return stage.report("nodes", times, [f"all queries are distributed over {NODES} nodes"])
