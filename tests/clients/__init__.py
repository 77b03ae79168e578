"""The test suites of PostgreSQL's clients, each run on PostgreSQL and on Quire. `make clients` calls it.

Top down: `__main__` → `suites` (what there is, how it is installed and run) → `servers` (new ones for each suite) and
`versions` (15 or 18) → `results` (what passed, the causes of what did not) → `report` (the table).
"""
