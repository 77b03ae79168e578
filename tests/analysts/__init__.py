"""The family `analysts` of `make random-queries`: the SQL that Quire has beyond PostgreSQL's, against DuckDB.

Top down: `__main__` draws `tables` and `cases`, and `judge` runs each case on both systems. A case stacks `queries`, which are made of
`values`. `dialects` has the places where the two systems get different texts.
"""
