"""Contended loads over three compute nodes, whose clients never retry. Each part checks its sums and counts at the end.

A serialization failure (40001) fails a part. Deadlocks (40P01) are counted apart, in the parts whose transactions lock rows in any order.
"""
