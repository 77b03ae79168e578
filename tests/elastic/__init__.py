"""Compute nodes come and go behind `quire proxy`, a process each, while clients that never retry go on.

`__main__` runs the parts `moves`, `kill`, `queues`, `crowd`, `wake`, `admission` and `cost`; `demo` draws one such run.
`stage` has the processes, `traffic` the clients. docs/benchmarks/elastic.md says what each part requires.
"""
