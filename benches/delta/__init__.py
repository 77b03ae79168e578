"""What unsealed rows and updated rows cost the 22 queries. `make bench-delta` runs it; docs/benchmarks/analytics.md says how to read it.

Rows are written as they were, so that answers stay right. Flags hold sealing back, except above 64 MiB or 1,024 transactions;
`stayed` in the report says whether the changed rows were still where they were put after the queries.

Top down: `__main__` (load, and the queries after each kind of change) → `changes` (which rows, in which transactions) → `report`.
"""
