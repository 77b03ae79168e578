"""Logical replication out of a cluster of three storage nodes and two compute nodes, through the proxy.

`__main__` runs the parts, each with a new publisher (`stage`). `writers` changes the tables of `tables.sql` in every way that the stream
knows. The consumers are PostgreSQL (`subscribers`), `debezium` and `quire migrate` (`moves`, which also has the manual's way back).
`limits` has a large transaction and a lost slot. With `--on postgres` PostgreSQL 15 publishes instead, which checks the tests themselves.
"""
