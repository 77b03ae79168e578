"""The log in a bucket that is far away: `make bench WHAT=log-store`.

The part `rate` compares commits with PostgreSQL's on as slow a disk, `start` times starts from an empty directory, and `kills` kills and
pauses the owner of the log under load. `disk` compares commits without a log store with those of an earlier program.
Exits non-zero when an answer is wrong or a commit is lost or doubled, not when a bar is missed.
"""
