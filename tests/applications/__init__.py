"""Whole applications, unmodified and from their packages, on two compute nodes. `make applications` calls it.

Each application migrates an empty database and then serves four clients at once. Top down: `__main__` (new servers for each
application, and the verdict) → a module for each application (its packages, its clients, the expected results) → `deployment`
(processes, logs, SQL), `api` (HTTP) and `debian` (unpacked packages). `programs` run with an application's own packages.
"""
