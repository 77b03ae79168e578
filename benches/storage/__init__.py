"""Page servers, workers, the log and CLUSTER. `make bench WHAT=storage` runs it.

Top down: `__main__` → a part (`scans`, `index`, `busy`, `log`, `clustered`) → `figures`. `nodes` starts voters and page servers, `events`
is the table that the parts read, `commits` is the load beside them, and `wire` counts the bytes that a compute node receives.
"""
