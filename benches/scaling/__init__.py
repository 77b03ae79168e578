"""One query on many compute nodes, and filters in storage. `make bench WHAT=scaling` runs it; docs/benchmarks/scaling.md has the method.

Top down: `__main__` → `data` (storage with TPC-H) → `parts` (which nodes run what) → `measure` (variants in turn, answers compared)
→ `bars` → `report`. `team` is a group of compute nodes with a session, `quota` a node's share of the processors.
"""
