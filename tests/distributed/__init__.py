"""TPC-H over three compute nodes, a process each, gives the answers of one node: also while workers are killed.

`__main__` runs the parts `tpch` (in `answers`) and `kill`; `load` gives every table several segments. The nodes are a
`scaling.team` of benches/. docs/benchmarks/scaling.md says what each part requires.
"""
