"""One text for two systems, and the forms that they spell differently."""

import enum
import re

# The innermost choice between two texts. No drawn value has these characters.
CHOICE = re.compile("\x01([^\x01-\x03]*)\x02([^\x01-\x03]*)\x03")
# A count of n distinct values may be off by this share of n. Above ten it may be off by two more, for hashes that collide.
COUNT_ERROR_MAX = 0.03
# The rank of an approximate quantile may be off by this share of the rows, and by one row for the interpolation.
RANK_ERROR_MAX = 0.03
# In place of an approximate answer, DuckDB gives the list of its two bounds, from the exact answer.
DUCKDB_SETUP = f"""
SET default_null_order = 'nulls_last_on_asc_first_on_desc';
CREATE MACRO count_slack(n) AS ceil(n * {COUNT_ERROR_MAX}) * (n > 1)::int + 2 * (n > 10)::int;
CREATE MACRO count_bounds(n) AS [n - count_slack(n), n + count_slack(n)];
CREATE MACRO quantile_bounds(sorted, fraction) AS [
    sorted[greatest(floor((fraction - {RANK_ERROR_MAX}) * len(sorted)), 1)::int],
    sorted[least(ceil((fraction + {RANK_ERROR_MAX}) * len(sorted)) + 1, len(sorted))::int]];
"""


class Dialect(enum.Enum):
    QUIRE = 1
    DUCKDB = 2

    def render(self, text: str) -> str:
        while CHOICE.search(text):
            text = CHOICE.sub(lambda choice: choice[self.value], text)
        return text


def either(quire: str, duckdb: str) -> str:
    return f"\x01{quire}\x02{duckdb}\x03"


def asof_join(right: str, match: str, equalities: list[str], using: list[str]) -> str:
    """`using` has the names of the columns if the equalities are to be written as USING."""
    keys = f" ON {' AND '.join(equalities)}" if equalities else ""
    if using:
        keys = f" USING ({', '.join(using)})"
    return either(f"ASOF JOIN {right} MATCH_CONDITION ({match}){keys}", f"ASOF LEFT JOIN {right} ON {' AND '.join([*equalities, match])}")


def approximate_count(value: str, condition: str) -> str:
    only = f" FILTER (WHERE {condition})" if condition else ""
    return either(f"approx_count_distinct({value}){only}", f"count_bounds(count(DISTINCT {value}){only})")


def approximate_quantile(function: str, value: str, fraction: float, condition: str) -> str:
    only = f" FILTER (WHERE {condition})" if condition else ""
    values = f"list_sort(list({value}) FILTER (WHERE {value} IS NOT NULL AND {condition or 'true'}))"
    return either(f"{function}({value}, {fraction}){only}", f"quantile_bounds({values}, {fraction})")
