"""Scheduled jobs while compute nodes are killed, and while their group sleeps. The processes are those of `elastic`."""
