"""The statements whose operators outgrow the memory. Each query has few rows, which depend on all of its work."""

from dataclasses import dataclass

ORDERS_AT_SCALE_1 = 1_500_000
# Two thirds of the orders, and a fifth of the lines.
UPDATED = "o_orderdate < DATE '1996-05-20'"
DELETED = "l_shipdate < DATE '1993-06-01'"


@dataclass(frozen=True)
class Case:
    sql: str
    # the most that it may take of DuckDB's time
    ratio_max: float | None = 2
    # for a change: a query that shows what it did
    check: str = ""
    is_approximate: bool = False

    def text(self, scale: float) -> str:
        return self.sql.format(all_but_ten=max(round(ORDERS_AT_SCALE_1 * scale) - 10, 0))


# The geometric mean is of these.
MAIN = {
    "join": Case("SELECT count(*), max(o_comment || l_shipmode), max(o_clerk) FROM orders JOIN lineitem ON o_orderkey = l_orderkey"),
    "sort": Case("SELECT * FROM orders ORDER BY o_totalprice, o_orderkey OFFSET {all_but_ten}"),
    "groups": Case(
        "SELECT count(*), sum(n * n), max(quantity), max(price) FROM (SELECT count(*) AS n, sum(l_quantity) AS quantity, "
        "sum(l_extendedprice) AS price FROM lineitem GROUP BY l_partkey, l_suppkey) AS g"
    ),
    "text_groups": Case(
        "SELECT count(*), sum(n * n), max(price) FROM (SELECT count(*) AS n, sum(o_totalprice) AS price FROM orders GROUP BY o_comment) AS g"
    ),
    "distinct": Case("SELECT count(DISTINCT o_comment) FROM orders"),
    "two_distincts": Case("SELECT count(DISTINCT o_comment), count(DISTINCT o_custkey) FROM orders"),
    "row_number": Case(
        "SELECT max(n), sum(n * (o_orderkey % 7)) FROM "
        "(SELECT o_orderkey, row_number() OVER (PARTITION BY o_custkey ORDER BY o_orderdate, o_orderkey) AS n FROM orders) AS w"
    ),
    "percentile": Case(
        "SELECT percentile_cont(0.5) WITHIN GROUP (ORDER BY l_extendedprice::double precision) FROM lineitem", is_approximate=True
    ),
    "string_agg": Case(
        "SELECT count(*), sum(length(s)), max(length(s)) FROM (SELECT string_agg(o_comment, ',') AS s FROM orders GROUP BY o_custkey) AS g"
    ),
}

OTHERS = {
    "text_join": Case("SELECT count(*), max(a.o_clerk), sum(b.o_totalprice) FROM orders a JOIN orders b ON a.o_comment = b.o_comment"),
    "full_join": Case(
        "SELECT count(*), count(a.o_orderkey), count(b.o_orderkey), max(a.o_comment), max(b.o_comment) "
        "FROM orders a FULL JOIN orders b ON a.o_orderkey = b.o_orderkey + 4"
    ),
    "not_in": Case("SELECT count(*), max(o_clerk) FROM orders WHERE o_comment NOT IN (SELECT o_comment FROM orders WHERE o_orderkey % 4 <> 0)"),
    # Half of the rows of the smaller side have one key, which a few lines have too.
    "skewed_join": Case(
        "SELECT count(*), max(o_comment || l_shipmode) FROM lineitem JOIN "
        "(SELECT CASE WHEN o_custkey % 2 = 0 THEN 2 ELSE o_orderkey END AS k, o_comment FROM orders) AS o ON k = l_orderkey"
    ),
    "distinct_rows": Case("SELECT count(*), max(l_partkey), max(l_shipdate) FROM (SELECT DISTINCT l_partkey, l_shipdate FROM lineitem) AS d"),
    "running_sum": Case(
        "SELECT max(total), sum(total), max(o_comment) FROM "
        "(SELECT o_comment, sum(o_totalprice) OVER (ORDER BY o_orderdate, o_orderkey) AS total FROM orders) AS w"
    ),
}

CHANGES = {
    "create": Case("CREATE TABLE copied AS SELECT * FROM orders", check="SELECT count(*), sum(o_totalprice), max(o_comment) FROM copied"),
    # The bound of `update`.
    "create_updated": Case(
        f"CREATE TABLE updated AS SELECT * FROM orders WHERE {UPDATED}", check="SELECT count(*), sum(o_totalprice) FROM updated"
    ),
    "update": Case(
        f"UPDATE orders SET o_shippriority = o_shippriority + 1 WHERE {UPDATED}",
        ratio_max=None,
        check="SELECT count(*), sum(o_shippriority), sum(o_totalprice) FROM orders",
    ),
    "delete": Case(f"DELETE FROM lineitem WHERE {DELETED}", ratio_max=3, check="SELECT count(*), sum(l_quantity) FROM lineitem"),
}

QUERIES = MAIN | OTHERS
CASES = QUERIES | CHANGES
TOGETHER = ("join", "sort", "groups", "text_groups", "two_distincts", "string_agg")
