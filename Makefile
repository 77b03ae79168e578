# What a developer types. `make` alone lists it; what takes more than a few lines is in scripts/.

SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
.NOTPARALLEL:
MAKEFLAGS += --no-print-directory

# A target directory in the user's cache outlives the clone: DataFusion and RocksDB take half an hour of two cores.
# It is used once it exists, and in CI. Set CARGO_TARGET_DIR for another.
CACHE := $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/quire
ifndef CARGO_TARGET_DIR
CARGO_TARGET_DIR := $(if $(filter true,$(CI))$(wildcard $(CACHE)/target),$(CACHE)/target,$(CURDIR)/target)
endif
export CARGO_TARGET_DIR

# RocksDB, compiled in much less time than its crate takes: see scripts/rocksdb.sh.
ifeq ($(shell uname),Linux)
export ROCKSDB_LIB_DIR := $(CARGO_TARGET_DIR)/rocksdb
export ROCKSDB_STATIC := 1
endif

# QUICK=1: without optimization of our own crates. The program is new sooner; its speed tells nothing.
ifdef QUICK
export CARGO_PROFILE_RELEASE_OPT_LEVEL := 0
endif

# Where rustup puts cargo, also when `make setup` has only just called it.
export PATH := $(HOME)/.cargo/bin:$(PATH)

# Tests are compiled by clippy. By its name alone: a path would go into the program's symbols, and be another in each clone.
export PATH := $(PATH):$(CURDIR)/scripts
export RUSTC_WORKSPACE_WRAPPER := compile-ours.sh

# One profile and, by --workspace, one set of features everywhere: whatever is built twice is built in vain.
LOCKED := $(if $(filter true,$(CI)),--locked)
BUILD := --release --workspace $(LOCKED)
BIN := $(CARGO_TARGET_DIR)/release/quire
TIMED := scripts/timed.sh

.PHONY: help setup setup-tests checkout release package demo cluster-demo dev test check fmt python javascript clippy deny build warnings packages tests docs chaos contention contention-slice elastic elastic-slice elastic-demo distributed distributed-slice distributed-sql branches lake migrate migrate-slice upgrade sim random-queries clients applications applications-slice isolation isolation-slice console chart manifests kubernetes fuzz bench bench-tpch bench-tpcds bench-clicks bench-results bench-cold bench-delta bench-statements bench-links bench-steady bench-documents bench-load bench-start bench-floors bench-scaling bench-tpch-tests bench-commits bench-applications bench-pgbench bench-versions bench-planning hot-functions clean cargo rocksdb

help: ## list the targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  make %-14s %s\n", $$1, $$2 }' Makefile

# --- use ------------------------------------------------------------------------------------------------------------

setup: ## install what is missing: compiler, clang, Rust, psql (apt and rustup)
	@scripts/setup.sh

setup-tests: ## the same, and what only tests need: pgbench (it comes with a PostgreSQL server), sysbench and Chromium
	@scripts/setup.sh tests

demo: setup release ## build, start a cluster, load TPC-H (SCALE=1 is about 1 GB), run and check the 22 queries, draw a report; KEEP=1 keeps the data
	@PYTHONDONTWRITEBYTECODE=1 python3 benches/demo.py $(BIN)

cluster-demo: setup release ## the same with a process per node (3 storage, 2 compute) and an S3 server
	@PYTHONDONTWRITEBYTECODE=1 python3 benches/demo.py --processes $(BIN)

elastic-demo: setup-tests release ## a load through the proxy while compute goes from 1 node to 3, 1, 0 and 1, and a plot of it; SECONDS=10 for each phase
	@scripts/elastic.sh $(BIN) elastic.demo $(if $(SECONDS),--seconds $(SECONDS))

dev: setup release ## run a cluster in one process on quire-data/ until Ctrl-C; ARGS= passes flags to `quire dev`
	@$(BIN) dev $(ARGS)

release: checkout rocksdb ## build the program
	@cargo build $(BUILD) --bin quire

package: setup release packages ## build a tarball and a .deb that need no Rust

# --- check ----------------------------------------------------------------------------------------------------------

test: setup-tests fmt python javascript chart deny build warnings packages applications-slice isolation-slice contention-slice elastic-slice distributed-slice migrate-slice console tests ## all checks: what CI runs

check: test ## the same

fmt:
	@$(TIMED) fmt cargo fmt --all --check

python:
	@$(TIMED) python scripts/lint-python.sh

javascript:
	@$(TIMED) js scripts/lint-javascript.sh

clippy: checkout rocksdb ## the lints alone, while editing: quicker than a build, once it has checked the libraries
	@$(TIMED) clippy cargo clippy $(BUILD) --all-targets -- -D warnings

# Not advisories: they come from a database on the network, which changes without a commit.
deny:
	@if command -v cargo-deny >/dev/null; then $(TIMED) deny cargo deny check bans licenses sources; \
	else echo "== deny: skipped, cargo-deny is not installed"; fi

build: checkout rocksdb
	@$(TIMED) build cargo build $(BUILD) --all-targets

# Of clippy and rustc, which the build has run.
warnings: checkout rocksdb
	@$(TIMED) clippy scripts/warnings.sh $(BUILD) --all-targets

# Of what was built last.
packages:
	@$(TIMED) packages scripts/package.sh $(BIN) $(CARGO_TARGET_DIR)/package

tests: checkout rocksdb
	@$(TIMED) tests scripts/test.sh $(BUILD)

chaos: setup build ## kill, stop, cut off, replace nodes and damage their disks, under load, for QUIRE_CHAOS_SECONDS=600
	@QUIRE_CHAOS_SECONDS=$${QUIRE_CHAOS_SECONDS:-600} cargo test $(BUILD) --test chaos -- --nocapture

contention: setup-tests release ## contended loads over three compute nodes, without retries; ONLY='tpcc queue' chooses parts, SECONDS=60 and ROWS=50000000 their sizes
	@scripts/contention.sh $(BIN) $(if $(ONLY),--only $(ONLY)) $(if $(SECONDS),--seconds $(SECONDS)) $(if $(ROWS),--rows $(ROWS))

# Of what was built last. The part `faults` is left out, because it is timed.
contention-slice:
	@$(TIMED) loads scripts/contention.sh $(BIN) --only pgbench sysbench tpcc queue migrations copy large --seconds 2 --rows 200000 --scale 0.02

elastic: setup-tests release ## compute nodes come, go and are killed behind the proxy; wake, admission, the proxy's cost; ONLY='moves kill' chooses parts, SCALE=1 and ROUNDS=5 their sizes
	@scripts/elastic.sh $(BIN) elastic $(if $(SECONDS),--seconds $(SECONDS))

# Of what was built last. The other parts are timed.
elastic-slice:
	@$(TIMED) elastic scripts/elastic.sh $(BIN) elastic --only moves kill --untimed --scale 0.01 --branches 1 --rounds 1 --seconds 1

distributed: setup release ## TPC-H over three compute nodes gives the answers of one, also while workers are killed; ONLY='tpch kill' chooses parts, SCALE=1 and KILLS=50 their sizes
	@scripts/elastic.sh $(BIN) distributed

# Of what was built last.
distributed-slice:
	@$(TIMED) workers scripts/elastic.sh $(BIN) distributed --only tpch kill --scale 0.01 --kills 3

distributed-sql: export QUIRE_TEST_WORKERS := 2
distributed-sql: setup-tests release ## the SQL tests, and random statements for SECONDS=240 of each family, on three compute nodes that distribute and push down all they can
	@cargo test $(BUILD) --test slt -- --nocapture
	@$(MAKE) random-queries SECONDS=$(or $(SECONDS),240)

branches: setup-tests release ## a branch of TPC-H (SCALE=1) is quick, small and dumps as its source, with the scripts SQL= too; 200 branches; Django's parallel tests; ONLY='tpch many' chooses parts
	@scripts/elastic.sh $(BIN) branches --packages $(CACHE)/clients

lake: setup release ## PyIceberg, Polars and DuckDB read published tables and COPY's files, and get what Quire gives; ONLY='types tpch' chooses parts, SCALE=0.1
	@scripts/lake.sh $(BIN)

migrate: setup-tests release ## quire migrate from PostgreSQL, under pgbench and kills; ONLY='kinds kills' chooses parts, SCALE=10 and RATE=500 their sizes
	@scripts/elastic.sh $(BIN) migrate

# Of what was built last.
migrate-slice:
	@$(TIMED) migrate scripts/elastic.sh $(BIN) migrate --only kinds kills --scale 1 --kills 5 --rate 100 --pause 0.5

sim: checkout rocksdb ## the storage group in worlds that seeds decide: SEEDS=7 or 1..500; unless set, new ones for SECONDS=60
	@QUIRE_SIM_SEEDS=$(SEEDS) QUIRE_SIM_SECONDS=$(or $(SECONDS),60) \
		cargo test $(BUILD) --test simulation no_seed_finds_anything -- --nocapture

upgrade: setup build ## a rolling upgrade under load, from the program FROM=PATH to this one
	@QUIRE_BEFORE=$(abspath $(FROM)) cargo test $(BUILD) --test e2e upgrades -- --nocapture

random-queries: setup-tests release ## random statements on PostgreSQL and on Quire, SECONDS=100 or COUNT= of each FAMILY (queries, changes, expressions, stacks, awkward_values, row_programs, other_settings, function_indexes, create_index, aggregate_order; every_type, type_matrix); SEED= repeats, GAPS=1 with known defects
	@QUIRE_SEED=$(SEED) QUIRE_RANDOM_COUNT=$(COUNT) QUIRE_RANDOM_SECONDS=$(or $(SECONDS),$(if $(COUNT),,100)) QUIRE_RANDOM_GAPS=$(GAPS) \
		cargo test $(BUILD) --test random $(FAMILY) -- --nocapture --test-threads=1

clients: setup-tests release ## the test suites of PostgreSQL's clients, from their packages, on PostgreSQL and on Quire; SUITES='asyncpg django' runs some, ARGS= passes more
	@cd tests && PYTHONPATH=../benches PYTHONDONTWRITEBYTECODE=1 python3 -m clients --quire $(BIN) --packages $(CACHE)/clients --out $(CURDIR)/reports/clients $(ARGS) $(SUITES)

APPLICATIONS := env PYTHONPATH=tests:benches PYTHONDONTWRITEBYTECODE=1 python3 -m applications --quire $(BIN) --packages $(CACHE)/clients --out reports/applications

applications: setup-tests $(if $(filter postgres,$(ON)),,release) ## six applications, from their packages, migrate and serve four clients over two compute nodes; APPS='gitea pg-boss' runs some, ON=postgres on PostgreSQL
	@$(APPLICATIONS) --on $(or $(ON),quire) $(APPS)

# Of what was built last. procrastinate calls no other host, so it needs no network namespace, which containers may refuse.
applications-slice:
	@$(TIMED) apps $(APPLICATIONS) --host-network procrastinate

ISOLATION := env PYTHONPATH=tests:benches PYTHONDONTWRITEBYTECODE=1 python3 -m isolation --quire $(BIN) --packages $(CACHE)/clients --out reports/isolation

isolation: setup-tests release ## PostgreSQL's isolation specs, from its packages, over three compute nodes; SPECS='nowait timeouts' runs some, ARGS=--postgres on PostgreSQL
	@$(ISOLATION) $(ARGS) $(SPECS)

# Of what was built last. Only Debian 12 and its kin have these packages; CI never skips the specs.
isolation-slice:
	@if [ "$${CI:-}" = true ] || [ -d /usr/lib/postgresql/15 ]; then \
		$(TIMED) specs $(ISOLATION) deadlock-simple fk-contention insert-conflict-do-update nowait-3 skip-locked-3 update-conflict-out; \
	else echo "== specs: skipped, Debian's PostgreSQL 15 is not installed"; fi

# Helm comes from conda-forge; CI never skips the chart.
chart: ## lint the Helm chart, try its schema, validate what it renders, and compare the plain manifests with it
	@if [ "$${CI:-}" = true ] || command -v micromamba >/dev/null; then $(TIMED) chart scripts/chart.sh check; \
	else echo "== chart: skipped, micromamba is not installed"; fi

manifests: ## write deploy/kubernetes and deploy/restore-job.yaml from the Helm chart
	@scripts/chart.sh write

kubernetes: setup-tests release ## the Helm chart on a real cluster of one node: install, TPC-H, scale, upgrade under load, restore; needs root and micromamba
	@PYTHONPATH=tests:benches PYTHONDONTWRITEBYTECODE=1 python3 -m kubernetes --quire $(BIN) --packages $(CACHE)/clients --out reports/kubernetes

console: setup-tests ## the console of the program that was built last, in headless Chromium
	@$(TIMED) console scripts/test-console.sh $(BIN)

fuzz: setup-tests release ## broken input for each parser: SECONDS=400 or CASES= for each of TARGETS= (all); SEED= is the first case's
	@cd tests && PYTHONPATH=../benches PYTHONDONTWRITEBYTECODE=1 python3 -m fuzz --quire $(BIN) --out $(CURDIR)/reports/fuzz \
		--seconds $(or $(SECONDS),400) --seed $(or $(SEED),1) $(if $(CASES),--cases $(CASES)) $(TARGETS)

docs: release ## write the pages of docs/reference that the program prints: flags, settings, missing functions
	@for page in command-line missing-functions settings; do \
		$(BIN) generate $$page >$(CARGO_TARGET_DIR)/page.md; \
		cp $(CARGO_TARGET_DIR)/page.md docs/reference/$$page.md; \
	done

cargo: checkout rocksdb ## cargo as these targets call it, so that nothing is built twice: make cargo DO="test --release -p quire-log"
	@cargo $(DO)

# --- measure --------------------------------------------------------------------------------------------------------
# `scripts/bench.sh PROGRAM tpch --help` lists the options of bench-tpch, and so on. Each is a variable here: make bench-tpch SCALE=10

bench: setup release ## TPC-H beside DuckDB and DataFusion on the same files, then commits at 1, 8 and 64 clients
	@scripts/bench.sh $(BIN) quick

bench-tpch: setup-tests release ## TPC-H (SCALE=1) in turn on Quire, DuckDB, DataFusion and PostgreSQL; options and how to read it: docs/benchmarks/README.md
	@scripts/bench.sh $(BIN) tpch

bench-tpcds: setup release ## TPC-DS (SCALE=1) in turn on Quire and DuckDB; QUERIES=4,11 runs some, URL= on a loaded server: docs/benchmarks/analytics.md
	@scripts/bench.sh $(BIN) tpcds

bench-clicks: setup release ## the same with ClickBench's queries over ROWS=10000000 generated rows
	@scripts/bench.sh $(BIN) clicks

bench-results: setup-tests release ## ROWS=2000000 to a client by SELECT and by COPY, in turn with PostgreSQL
	@scripts/bench.sh $(BIN) large_results

bench-cold: setup release ## TPC-H (SCALE=1) with empty caches and an object store behind a slow proxy
	@scripts/bench.sh $(BIN) cold

bench-delta: setup release ## TPC-H (SCALE=1) with 1 % of the rows in unsealed deltas and 10 % updated, beside none
	@scripts/bench.sh $(BIN) delta

bench-statements: setup-tests release ## long statements beside PostgreSQL, what other sessions notice of them, and whether they end; ONLY=REGEX
	@scripts/bench.sh $(BIN) statements

bench-start: setup release ## how soon a compute node answers after exec, with TPC-H (SCALE=1) in storage
	@scripts/bench.sh $(BIN) start

bench-links: setup release ## a block of 43 MB and a DELETE of 5 million rows over slow links between storage nodes, while others commit
	@scripts/bench.sh $(BIN) links

bench-steady: setup-tests release ## MINUTES=30 of updates: are memory and disk of the nodes level? Then their archive is restored and read through a slow proxy
	@scripts/bench.sh $(BIN) steady

bench-documents: setup-tests release ## a filter and a sum over keys of ROWS=10000000 JSON documents, in turn on Quire, PostgreSQL with indexes and DuckDB
	@scripts/bench.sh $(BIN) documents

bench-load: setup release ## all of TPC-H (SCALE=1) by COPY from CSV and from Parquet, and lineitem by `quire load`, in turn with DuckDB
	@scripts/bench.sh $(BIN) load

bench-floors: setup release ## where the costliest queries of TPC-H (SCALE=1) spend their time, and their floor: bytes over memory's rate; URL= for a running server
	@scripts/bench.sh $(BIN) floors

bench-scaling: setup-tests release ## TPC-H (SCALE=2) on 1, 2 and 4 compute nodes with equal shares of the processors, and what pushdown saves; ONLY='speed memory pushdown pgbench'; needs root
	@scripts/bench.sh $(BIN) scaling

bench-tpch-tests: export PATH := $(CACHE)/bench-venv/bin:$(PATH)
bench-tpch-tests: ## tests of the parts of these measurements, and of benches/layers.py, in two seconds
	@cd benches && PYTHONDONTWRITEBYTECODE=1 python3 -m unittest -b test_layers
	@for part in tpch analytics cold delta floors statements links steady; do PYTHONDONTWRITEBYTECODE=1 python3 -m unittest discover -b -s benches/$$part -t benches || exit 1; done

bench-commits: setup release ## only commits
	@scripts/bench.sh $(BIN) quick --only commits

bench-pgbench: setup-tests release ## pgbench (SCALE=10, DURATION=10, ROUNDS=1) in turn on PostgreSQL with two synchronous standbys and on Quire
	@scripts/bench.sh $(BIN) pgbench

bench-applications: setup-tests release ## functions, triggers, indexes and many clients, in turn with PostgreSQL; ONLY='statements pgbench sysbench tpcc large_table'
	@scripts/bench.sh $(BIN) oltp

bench-versions: setup-tests release ## pgbench in turn on the program FROM=PATH and on this one
	@scripts/bench.sh $(BIN) versions --before $(abspath $(FROM))

bench-planning: setup release ## the time to prepare and to plan the TPC-H queries, in turn on the program FROM=PATH and on this one
	@scripts/bench.sh $(BIN) planning --before $(abspath $(FROM))

hot-functions: setup-tests release ## profile small transactions, and list their functions for the linker; needs perf
	@scripts/bench.sh $(BIN) hot_functions
	@touch crates/quire/src/main.rs

# --- tidy up --------------------------------------------------------------------------------------------------------

clean: ## remove what was built and measured (the target directory too), not quire-data/
	@cargo clean
	@rm -rf reports

rocksdb:
	@[ -z "$$ROCKSDB_LIB_DIR" ] || scripts/rocksdb.sh "$$ROCKSDB_LIB_DIR"

# Cargo trusts modification times, which mean nothing between two clones that share a target directory.
checkout:
	@scripts/checkout.sh
