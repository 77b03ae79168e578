"""A standby in another region: `make bench WHAT=standby`.

Measures how soon commits are readable on the standby while storage nodes are killed, switches over without loss, and then destroys the
primary with its bucket. Exits non-zero when rows are wrong or a switch loses a commit, not when a bar is missed.
"""
