"""TPC-H with empty caches and an object store that is far away. `make bench WHAT=cold` runs it; docs/benchmarks/analytics.md says how to
read it.

Top down: `__main__` (load, warm, cold) → `moved` (what a run fetched) → `summary` and `report`. `store` and `slow_proxy` make the distance.
"""
