"""PostgreSQL's isolation specs, run by its own `isolationtester` over several compute nodes. `make isolation` calls it.

Top down: `__main__` (arguments, verdict) → `specs` (the files from Debian's packages, the known differences) → `tester`
(one spec in a new database) → `servers` (Quire or PostgreSQL) and `relay` (spreads the tester's connections).
"""
