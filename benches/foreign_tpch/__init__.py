"""TPC-H over foreign tables. `make bench WHAT=lake` runs it; docs/benchmarks/lake.md says how to read it."""
