"""Large transactions over slow links between storage nodes, while others commit. `make bench WHAT=links` runs it; docs/benchmarks/storage.md
says how to read it.

`__main__` runs the nodes and the transactions, `commits` is what others do, `slow_links` the network between the nodes.
"""
