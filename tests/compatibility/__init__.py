"""Quire beside PostgreSQL 18.

`__main__` runs the parts, each on new `servers`: `regress` compares the answers to PostgreSQL's regression files, `dumps` takes
Pagila through pg_dump, and `migrations` moves the schemas of `features/` and AdventureWorks.
"""
