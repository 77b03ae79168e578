"""`make bench WHAT=analysts`: an ASOF JOIN, and a large answer as a data frame, each beside DuckDB.

`__main__` runs the parts `asof` and `frames`. Each makes its tables on a `stage` of both systems.
"""
