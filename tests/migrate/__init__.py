"""`quire migrate` from a real PostgreSQL into `quire dev`. The tests compare the rows themselves, before `--finish` does.

`__main__` runs the parts, each with two new databases (`stage`): `faults` has kills and lost connections, `changes` all
kinds of tables and changes, `deployments` changes of the schema under load, and `guards` what the command must refuse.
"""
