"""Transactions in a cluster with two compute nodes: `make bench WHAT=writers`.

The part `nodes` compares one and two writing nodes with PostgreSQL. The part `reader` puts a node that runs TPC-H beside a writer.
Exits non-zero when a run fails or leaves wrong balances, not when a bar is missed.
"""
