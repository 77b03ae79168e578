"""What applications do all day, in turn on PostgreSQL with two synchronous standbys and on Quire: `make bench WHAT=applications`.

Exits non-zero when an answer is wrong or a run does not complete, not when Quire misses a bar.
"""
