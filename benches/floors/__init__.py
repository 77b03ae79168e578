"""Where the costliest TPC-H queries spend their time, and how fast memory would let them be. `make bench-floors` runs it;
docs/benchmarks/analytics.md says how to read it.

Top down: `__main__` → `bandwidth` (what the machine reads a second) → `plans` (what EXPLAIN ANALYZE says) → `report`.
"""
