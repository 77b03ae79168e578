"""Steady updates: whether memory and disk of the nodes are level, and how quickly their archive is read."""
