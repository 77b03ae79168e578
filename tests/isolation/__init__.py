"""PostgreSQL's isolation specs, run by its own `isolationtester` over several compute nodes. `make isolation` calls it.

Top down: `__main__` (servers, verdict) → `specs` (the files from Debian's packages, the known differences) → `tester`
(one spec in a new database).
"""
