"""TPC-H with empty caches and an object store that is far away. `make bench WHAT=cold` runs it; docs/benchmarks/analytics.md says how to
read it.

Top down: `__main__` → `stage` (load, warm run, restarts) → the parts in `first_runs`, `peer`, `join` and `outage` → `summary` and `report`.
`moved` says what a run cost, and `profile` samples it. `store` and `slow_proxy` make the distance, with `conditions` and `traffic`.
"""
