"""The family `growth` of `make random-queries`: statements whose time grows faster with the rows than in PostgreSQL.

Top down: `__main__` draws `statements` from shapes.sql, and `judge` times each on both `servers`, over the same `tables` in two sizes.
"""
