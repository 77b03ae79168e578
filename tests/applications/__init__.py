"""Whole applications, unmodified and from their packages, on two compute nodes. `make applications` calls it.

Most migrate an empty database and then serve four clients at once; the others copy, compare, test or watch a database. Top down:
`__main__` (the verdict) → `servers` (new ones for each application, and their failover) and a module for each application (its
packages, its clients, the expected results) → `shop` (the tables that followers copy) → `deployment` (processes, logs, SQL), `api` (HTTP)
and `debian` (unpacked packages). `programs` run with an application's own packages.
"""
