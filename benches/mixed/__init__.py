"""What steady writes to `orders` and `lineitem` cost the 22 queries. `make bench WHAT=mixed` runs it; docs/benchmarks/analytics.md says how to read it.

Top down: `__main__` (rounds of the queries at rest and beside writes) → `writers` (pgbench's transactions, and what they achieved) → `checks`
(the writers' invariant, and the answers beside DuckDB's) → `report`.
"""
