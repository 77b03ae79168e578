"""Workloads other than TPC-H, on Quire and on DuckDB in memory: tpcds.py, clicks.py, kinds.py, ssb.py and joins.py in benches/.
docs/benchmarks/analytics.md has the method.

`dsdgen`, `hits`, `groups`, `star` and `movies` make a `workload` in the user's cache, most with a `generator` and the queries of `benchbox`.
`run` loads it into the `systems` and measures as benches/tpch does; `compare` judges
the answers, with what `ties` learns from DuckDB about rows whose order is open.
"""
