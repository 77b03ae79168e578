"""Statements that compute for long or are very long, beside PostgreSQL. `make bench WHAT=statements` runs it; docs/benchmarks/applications.md says
how to read it.

Top down: `__main__` (servers, rounds, report) → `measure` (a case on a system, and what others notice of it) → `cases` → `others`.
"""
