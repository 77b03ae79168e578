"""What the figures are held against. A bar whose queries or nodes have not run is left out."""

import statistics
from collections.abc import Iterator

from tpch.summary import Bar
from tpch.texts import NUMBERS

from .measure import Comparison
from .parts import Results

# The bars of speed are meant for this scale and above.
SCALE_MIN = 2.0
SCANS = (1, 6)
# Speed-ups with `auto`, by nodes.
SCAN_SPEED_UPS = {2: 1.6, 4: 2.8}
SUM_SPEED_UPS = {2: 1.2, 4: 1.8}
SLOWDOWN_MAX = 1.1
MOVED_SHARE_MAX = 0.1
# "No slower", with room for what two nodes differ by that do the same.
WARM_SLOWDOWN_MAX = 1.03
# "Unchanged", with room for what short runs of pgbench differ by.
RATE_SHARE_MIN = 0.95


def of_speed(speed: Comparison) -> Iterator[Bar]:
    for variant in (one for one in speed.variants if one.distribute == "auto"):
        if variant.nodes in SCAN_SPEED_UPS:
            for query in (one for one in speed.queries if one in SCANS):
                yield Bar(f"{variant.title}: speed-up of Q{query}", SCAN_SPEED_UPS[variant.nodes], speed.speed_up(variant, [query]), least=True)
            if set(speed.queries) == set(NUMBERS):
                yield Bar(f"{variant.title}: speed-up of all 22", SUM_SPEED_UPS[variant.nodes], speed.speed_up(variant, speed.queries), least=True)
        slowdown, query = max((1 / speed.speed_up(variant, [query]), query) for query in speed.queries)
        yield Bar(f"{variant.title}: time over that of off, at worst (Q{query})", SLOWDOWN_MAX, slowdown)


def judged(results: Results) -> list[Bar]:
    bars = list(of_speed(results.speed)) if results.speed and results.speed.queries else []
    bars += [Bar(f"cold, {one.name}: bytes over those of off", MOVED_SHARE_MAX, one.share) for one in results.cold if one.is_selective]
    if (warm := results.warm) and warm.queries:
        bars.append(Bar("warm, pushdown auto: time over that of off", WARM_SLOWDOWN_MAX, 1 / warm.speed_up(warm.variants[1], warm.queries)))
    for script, ratios in results.rates.items():
        bars.append(Bar(f"pgbench, {script}: rate over that of off", RATE_SHARE_MIN, statistics.median(ratios), least=True))
    return bars
