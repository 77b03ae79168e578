"""The parts in which each query runs once, on nodes whose caches were emptied."""

import contextlib
from collections.abc import Callable

from tpch import texts
from tpch.again import say
from tpch.measure import Result
from tpch.summary import Record

from .moved import Watch, compute_figures, roles, storage_figures
from .profile import profiler
from .stage import Stage

# So long that the processors are done with all that has come before the next answers arrive.
CHAIN_LATENCY_MS = 400
STRAGGLER_SHARE = 0.01
STRAGGLER_MS = 2000

# Makes what is in force while a query runs, and not while nodes start.
Around = Callable[[], contextlib.AbstractContextManager[object]]


def outcome(result: Result) -> Record:
    say(result)
    found = {"query": result.query, "ms": result.first_ms, "answer": result.answer, "rows": result.rows}
    return found | ({"problem": result.problem} if result.problem else {})


def first_run(stage: Stage, number: int, around: Around) -> Record:
    """On a new connection, which is made before the clock starts."""
    cluster, system = stage.cluster, stage.connect()
    storage, compute = cluster.storage_metrics(), cluster.compute.metrics()
    watch = Watch(stage.store, roles(cluster))
    with around():
        result = stage.again.query(system, number, repeats=0)
        cost = watch.cost()
    cost |= storage_figures(storage, cluster.storage_metrics(), cost["proxy"]) | compute_figures(compute, cluster.compute.metrics())
    system.close()
    # More than the greeting's pages would show that the node has warmed itself up.
    return outcome(result) | cost | {"pages_before": compute.total("quire_cache_pages_total", cache="compute", tier="remote")}


def each_empty(stage: Stage, around: Around) -> Record:
    queries = []
    for number in texts.NUMBERS:
        stage.restart_empty()
        queries.append(first_run(stage, number, around))
    return {"queries": queries}


def empty(stage: Stage) -> Record:
    """Before each query all nodes are stopped, their caches removed and the nodes started again. The query runs once."""
    if not stage.args.profile:
        return each_empty(stage, contextlib.nullcontext)
    with profiler(stage.args) as sampling:
        return each_empty(stage, sampling)


def in_turn(stage: Stage) -> Record:
    """The caches are removed once; then each query runs once. What an earlier query has fetched, a later one finds."""
    stage.restart_empty()
    return {"queries": [first_run(stage, number, contextlib.nullcontext) for number in texts.NUMBERS]}


def chain(stage: Stage) -> Record:
    """As `empty`, with 400 ms before each first byte, so that the chain counts waits for the store and not for the processors."""
    return each_empty(stage, lambda: stage.store.under(latency_ms=CHAIN_LATENCY_MS))


def stragglers(stage: Stage) -> Record:
    """As `empty`, but each request has a chance of one in a hundred that its first byte comes 2 s late."""
    return each_empty(stage, lambda: stage.store.under(straggler_share=STRAGGLER_SHARE, straggler_ms=STRAGGLER_MS))
