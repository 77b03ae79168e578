"""Workloads other than TPC-H, on Quire and on DuckDB in memory: benches/tpcds.py and benches/clicks.py. docs/benchmarks/analytics.md has the method.

`dsdgen` and `hits` make a `workload` in the user's cache. `run` loads it into the `systems` and measures as benches/tpch does; `compare` judges
the answers, with what `ties` learns from DuckDB about rows whose order is open.
"""
