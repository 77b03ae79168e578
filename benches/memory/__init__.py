"""More data than memory, and many of everything. `make bench WHAT=memory` runs it.

Top down: `__main__` → a part (`queries`, `statements`, `together`, `cliffs`) → `storage.figures`. `stage` loads the data and starts both
systems, `cases` has the statements, and `runs` measures one of them.
"""
