# What a developer types. `make` alone lists it; what takes more than a few lines is in scripts/.

SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
ifndef IS_SIDE_BY_SIDE
.NOTPARALLEL:
endif
MAKEFLAGS += --no-print-directory

# A target directory in the user's cache outlives the clone: the libraries take twenty minutes of two cores.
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

# Where rustup puts cargo, also when `make setup` has only just called it.
export PATH := $(HOME)/.cargo/bin:$(PATH)

# Tests are compiled by clippy. By its name alone: a path would go into the program's symbols, and be another in each clone.
export PATH := $(PATH):$(CURDIR)/scripts
export RUSTC_WORKSPACE_WRAPPER := compile-ours.sh
export RUSTC_WRAPPER ?= record-time.sh

# INCREMENTAL=1 compiles only what has changed of our crates, and QUICK=1 also leaves them unoptimized. Measure nothing with either.
ifneq ($(INCREMENTAL)$(QUICK),)
export CARGO_INCREMENTAL := 1
endif
ifdef QUICK
export RUSTC_WORKSPACE_WRAPPER := compile-unoptimized.sh
endif

# One profile and, by --workspace, one set of features everywhere: whatever is built twice is built in vain.
LOCKED := $(if $(filter true,$(CI)),--locked)
BUILD := --release --workspace $(LOCKED)
BIN := $(CARGO_TARGET_DIR)/release/quire
TIMED := scripts/timed.sh
SUITE := scripts/suite.sh $(BIN)
# Makes targets at the same time, and prints the output of each when it ends. Their times overlap, so only the sum is a phase.
SIDE_BY_SIDE := env -u PHASES $(MAKE) IS_SIDE_BY_SIDE=1 --keep-going --output-sync=target
# The shell has a variable SECONDS of its own, so this one travels as a flag.
SECONDS_FLAG := $(if $(SECONDS),--seconds $(SECONDS))
# `make -n` still runs a line that calls make.
DRY_RUN := $(findstring n,$(firstword -$(MAKEFLAGS)))
export PYTHONDONTWRITEBYTECODE := 1

# No target is a file.
.PHONY: $(shell sed -n 's/^\([a-z-]*\):.*/\1/p' Makefile)

# Lists the targets that have a description after ##. The others are steps of these, or other names for them.
help:
	@awk -F ':.*## ' '/^##@ / { printf "\n%s\n", substr($$0, 5) } /^[a-z-]+:.*## / { printf "  make %-15s %s\n", $$1, $$2 }' Makefile
	@echo; echo "The long suites: $(SUITES_KNOWN)." | fold -sw 120
	@echo "docs/internals/testing.md and docs/benchmarks/README.md list the variables of each target."

##@ Run

demo: $(if $(QUIRE),,setup release) ## build, load TPC-H (SCALE=1), check the 22 queries and draw a report; QUIRE=path skips the build
	@$(or $(QUIRE),$(BIN)) demo --out $(or $(OUT),reports/demo) $(if $(SCALE),--scale $(SCALE)) $(if $(filter 1,$(KEEP)),--keep)

cluster-demo: setup release ## the demo with a process for each node (3 storage, 2 compute) and an S3 server
	@$(SUITE) cluster_demo

elastic-demo: setup-tests release ## plot a load while compute scales from 1 node to 3, 1, 0 and 1
	@$(SUITE) elastic.demo $(SECONDS_FLAG)

dev: setup release ## run a cluster in one process on quire-data/; ARGS= passes flags
	@$(BIN) dev $(ARGS)

##@ Build

setup: ## install what is missing: compilers, Rust, psql
	@scripts/setup.sh

setup-tests:
	@scripts/setup.sh tests

release: checkout ## build the program
	@$(if $(wildcard $(BIN))$(DRY_RUN),,python3 scripts/first_build.py) $(MAKE) program

program: rocksdb
	@cargo build $(BUILD) --bin quire

package: setup release packages ## build a tarball, a .deb and a wheel

# Uses the program that was built last.
packages:
	@$(TIMED) packages scripts/package.sh $(BIN) $(CARGO_TARGET_DIR)/package

build-times: setup release ## print the processor seconds of the build, by part and by crate
	@cargo build $(BUILD) --bin quire --quiet --message-format json | python3 scripts/build_times.py

docs: release ## write the reference pages that the program prints
	@for page in command-line missing-functions settings; do \
		$(BIN) generate $$page >$(CARGO_TARGET_DIR)/page.md; \
		cp $(CARGO_TARGET_DIR)/page.md docs/reference/$$page.md; \
	done

book: ## build the manual as a site in reports/book, and check its links
	@$(TIMED) book scripts/book.sh

manifests: ## write the plain Kubernetes manifests from the Helm chart
	@scripts/chart.sh write

cargo: checkout rocksdb ## run cargo as these targets do: make cargo DO="test --release --workspace"
	@cargo $(DO)

clean: ## remove the target directory and reports/, but not quire-data/
	@cargo clean
	@rm -rf reports

rocksdb:
	@[ -z "$$ROCKSDB_LIB_DIR" ] || scripts/rocksdb.sh "$$ROCKSDB_LIB_DIR"

# Cargo trusts modification times, which mean nothing between two clones that share a target directory.
checkout:
	@scripts/checkout.sh

hot-functions: setup-tests release ## profile small transactions and list their functions for the linker; needs perf
	@$(SUITE) hot_functions
	@touch crates/program/quire/src/main.rs

##@ Check

test: setup-tests lints build warnings slices tests ## run all checks, as CI does

check: test

lints:
	@$(TIMED) lints $(SIDE_BY_SIDE) --jobs 3 chart javascript python fmt alerts book workflows deny

# Short parts of the suites, with the program that was built last. They mostly wait, so several run at once, the longest first.
# A slice has no prerequisite, or make would start it last.
SLICES := console-slice contention-slice packages-slice elastic-slice migrate-slice replication-slice fuzz-slice files-slice \
	lake-slice distributed-slice applications-slice isolation-slice analysts-slice python-tests

slices:
	@$(TIMED) slices $(SIDE_BY_SIDE) --jobs 3 $(SLICES)

python-tests:
	@$(TIMED) units $(SUITE) unittest --buffer test_layout growth.test_growth analysts.test_judge $(subst /,.,$(patsubst benches/%.py,%,$(wildcard benches/test_*.py benches/*/test_*.py)))
	@cd scripts && python3 -m unittest --buffer test_nightly

clippy: checkout rocksdb ## run the lints alone, while editing
	@$(TIMED) clippy cargo clippy $(BUILD) --all-targets -- -D warnings

fmt:
	@$(TIMED) fmt cargo fmt --all --check

python:
	@$(TIMED) python scripts/lint-python.sh

javascript:
	@$(TIMED) js scripts/lint-javascript.sh

# Helm comes from conda-forge; CI never skips the chart.
chart:
	@if [ "$${CI:-}" = true ] || command -v micromamba >/dev/null; then $(TIMED) chart scripts/chart.sh check; \
	else echo "== chart: skipped, micromamba is not installed"; fi

workflows:
	@$(TIMED) actions scripts/lint-workflows.sh

# Not advisories: they come from a database on the network, which changes without a commit.
deny:
	@if command -v cargo-deny >/dev/null; then $(TIMED) deny cargo deny check bans licenses sources; \
	else echo "== deny: skipped, cargo-deny is not installed"; fi

build: checkout rocksdb
	@$(TIMED) build cargo build $(BUILD) --all-targets

# Of clippy and rustc, which the build has run.
warnings: checkout rocksdb
	@$(TIMED) clippy scripts/warnings.sh $(BUILD) --all-targets

tests: checkout rocksdb
	@$(TIMED) tests scripts/test.sh $(BUILD)

console: setup-tests console-slice

console-slice:
	@$(TIMED) console scripts/test-console.sh $(BIN)

alerts:
	@$(TIMED) alerts scripts/test-alerts.sh

# cargo would look for the job server of make, which only a recursive make inherits.
packages-slice:
	@$(TIMED) packages env -u MAKEFLAGS -u MFLAGS scripts/test-packages.sh $(BIN)

nightly: setup-tests build ## run every long suite with new seeds, and end in one table; ONLY= chooses suites, FROM=path upgrades from that program
	@python3 scripts/nightly.py

# The long suites are the targets below that have a description after #:.
SUITES_KNOWN := $(shell sed -n 's/^\([a-z-]*\):.* [\#]: .*/\1/p' Makefile)

suite: ## run the long suite WHAT=, which is also a target; without WHAT, say what each does
	@$(if $(filter $(WHAT),$(SUITES_KNOWN)),$(MAKE) $(WHAT), \
		awk -F ':.* #: ' '/^[a-z-]+:.* #: / { printf "  %-16s %s\n", $$1, $$2 }' Makefile $(if $(filter-out file,$(origin WHAT)),; exit 2))

chaos: setup build #: kill, stop, cut off and replace nodes, and damage their disks, under load
	@$(if $(SEED),QUIRE_SEED=$(SEED)) QUIRE_CHAOS_SECONDS=$${QUIRE_CHAOS_SECONDS:-$(or $(SECONDS),600)} \
		cargo test $(BUILD) --test chaos -- --nocapture

failover: setup build #: kill and stop the storage leader under load, and time the pauses; TIMES=30
	@QUIRE_FAILOVERS=$(or $(TIMES),30) cargo test $(BUILD) --test e2e a_failover_fails_nobody -- --nocapture

pauses: setup build #: stop compute nodes under load and let them go on: nothing commits twice; TIMES=100
	@echo "pauses: SEED=$(or $(SEED),1)"
	@QUIRE_PAUSES=$(or $(TIMES),100) QUIRE_SEED=$(SEED) cargo test $(BUILD) --test e2e fencing::load -- --nocapture

sim: checkout rocksdb #: run the storage group in a deterministic simulation; SEEDS= repeats one
	@QUIRE_SIM_SEEDS=$(SEEDS) QUIRE_SIM_SECONDS=$(or $(SECONDS),60) \
		cargo test $(BUILD) --test simulation no_seed_finds_anything -- --nocapture

fuzz: setup-tests release #: send broken input to each parser
	@$(SUITE) fuzz $(SECONDS_FLAG) $(TARGETS)

# A target of each kind, but not `nesting`, which is timed.
fuzz-slice:
	@$(TIMED) fuzz $(SUITE) fuzz --cases 50 messages copy-csv dates documents regular-expressions statements load-text storage-scans \
		http-bodies websocket-frames

random-queries: setup-tests release #: compare the answers to random statements, and how their times grow, with PostgreSQL's and DuckDB's
ifeq ($(filter growth analysts,$(FAMILY)),)
	@QUIRE_SEED=$(SEED) QUIRE_RANDOM_COUNT=$(COUNT) QUIRE_RANDOM_SECONDS=$(or $(SECONDS),$(if $(COUNT),,100)) QUIRE_RANDOM_GAPS=$(GAPS) \
		cargo test $(BUILD) --test random $(FAMILY) -- --nocapture --test-threads=1
endif
# These families are in Python, and start no workers.
ifeq ($(filter-out analysts,$(FAMILY))$(QUIRE_TEST_WORKERS),)
	@$(SUITE) analysts $(or $(SECONDS_FLAG),$(if $(COUNT),,--seconds 100))
endif
ifeq ($(filter-out growth,$(FAMILY))$(QUIRE_TEST_WORKERS),)
	@$(SUITE) growth $(or $(SECONDS_FLAG),$(if $(COUNT),,--seconds 100))
endif

analysts-slice:
	@$(TIMED) analysts $(SUITE) analysts --seed 4 --count 80

contention: setup-tests release #: run contended loads over three compute nodes, without retries
	@$(SUITE) contention $(SECONDS_FLAG)

# The parts `faults`, `elections` and `serializable` are left out, because they are timed.
contention-slice:
	@$(TIMED) loads $(SUITE) contention --only pgbench sysbench tpcc queue migrations copy overload large --untimed --seconds 2 --rows 200000 --scale 0.02

elastic: setup-tests release #: add, remove and kill compute nodes behind the proxy
	@$(SUITE) elastic $(SECONDS_FLAG)

# The other parts are timed.
elastic-slice:
	@$(TIMED) elastic $(SUITE) elastic --only moves kill queues crowd --untimed --scale 0.01 --branches 1 --rounds 1 --seconds 1 \
		--queues procrastinate --sessions 60 --max-connections 20

jobs: setup-tests release #: run scheduled jobs while nodes are killed, and jobs and expiries while their group sleeps
	@$(SUITE) jobs $(SECONDS_FLAG)

soak: setup-tests release #: run mixed loads while nodes of each kind are killed; MINUTES=30
	@$(SUITE) soak

distributed: setup release #: run TPC-H over three compute nodes while workers are killed
	@$(SUITE) distributed

distributed-slice:
	@$(TIMED) workers $(SUITE) distributed --only tpch kill --scale 0.01 --kills 3

distributed-sql: export QUIRE_TEST_WORKERS := 2
distributed-sql: setup-tests release #: run the SQL tests and random statements as distributed queries
	@cargo test $(BUILD) --test slt -- --nocapture
	@$(MAKE) random-queries SECONDS=$(or $(SECONDS),240)

page-kills: setup-tests release #: kill page servers under TPC-H, pgbench and compaction; KILLS=50
	@$(SUITE) pages

branches: setup-tests release #: check the time, size and contents of branches, and the cost of idle ones; BRANCHES=5000
	@$(SUITE) branches

files: setup release #: load other programs' files, and compare with pandas and DuckDB; ONLY= chooses parts
	@$(SUITE) files

files-slice:
	@$(TIMED) files $(SUITE) files --only text parquet

lake: setup release #: read published tables with PyIceberg, Polars, DuckDB and Spark; check foreign tables, ingestion, buckets and encryption; ONLY= chooses parts
	@$(SUITE) lake

# The other checks write large or many files.
lake-slice:
	@$(TIMED) lake $(SUITE) lake.slice --places bucket \
		--checks other_columns key_folders lying_bounds new_files found_keys replaced_files missing_files other_role copies exported_partitions

migrate: setup-tests release #: migrate from PostgreSQL under pgbench and kills
	@$(SUITE) migrate

migrate-slice:
	@$(TIMED) migrate $(SUITE) migrate --only kinds missed_deployments kills --scale 1 --kills 5 --rate 100 --pause 0.5

replication: setup-tests release #: stream changes to PostgreSQL, Debezium and another Quire under kills; ONLY= chooses parts
	@$(SUITE) replication

replication-slice:
	@$(TIMED) stream $(SUITE) replication --only subscribers way_back first_copy --copied 100000 --subscribers 15 --kills 4 --failovers 1 --pause 0.2 --rate 50 --batch 2000 --timeout 120

upgrade: setup build #: do a rolling upgrade under load, from the program FROM=path
	@QUIRE_BEFORE=$(abspath $(FROM)) cargo test $(BUILD) --test e2e upgrades -- --nocapture

clients: setup-tests release #: run the test suites of PostgreSQL's clients; POSTGRES_VERSION=18
	@$(SUITE) clients --postgres-version $(or $(POSTGRES_VERSION),15) $(ARGS) $(SUITES)

applications: setup-tests $(if $(filter postgres,$(ON)),,release) #: run whole applications over two compute nodes, or with ON=serve on a log store; POSTGRES_VERSION=18
	@$(SUITE) applications --on $(or $(ON),quire) --postgres-version $(or $(POSTGRES_VERSION),15) $(APPS)

# procrastinate calls no other host, so it needs no network namespace, which containers may refuse.
applications-slice:
	@$(TIMED) apps $(SUITE) applications --host-network procrastinate

isolation: setup-tests release #: run PostgreSQL's isolation specs over three compute nodes
	@$(SUITE) isolation $(ARGS) $(SPECS)

# Only Debian 12 and its kin have these packages; CI never skips the specs.
isolation-slice:
	@if [ "$${CI:-}" = true ] || [ -d /usr/lib/postgresql/15 ]; then \
		$(TIMED) specs $(SUITE) isolation deadlock-simple fk-contention insert-conflict-do-update multiple-cic nowait-3 skip-locked-3 update-conflict-out; \
	else echo "== specs: skipped, Debian's PostgreSQL 15 is not installed"; fi

compatibility: setup-tests release #: compare with PostgreSQL 18: its regression files, dumps of Pagila, migrations; ONLY= chooses parts
	@$(SUITE) compatibility

kubernetes: setup-tests release #: try the Helm chart on a real cluster of one node; needs root. FROM=path upgrades from that program
	@$(SUITE) kubernetes $(if $(FROM),--before $(abspath $(FROM)))

##@ Measure

# `scripts/suite.sh PROGRAM tpch --help` lists the options of WHAT=tpch, and so on. Each option is a variable here: make bench WHAT=tpch SCALE=10
WHAT ?= quick
BENCHES := quick analysts commits clicks joins keys kinds lake links load memory planning ssb start tpcds tpch-versions views
BENCHES_WITH_POSTGRESQL := applications catalogs cold log-store mixed pgbench replication results scaling sequences sql-http standby statements steady storage text-search tpch traces transaction vectors versions writers

# The program of benches/ and its flags, where the name alone does not say them.
BENCH_analysts := asof_frames
BENCH_applications := oltp
BENCH_commits := quick --only commits
BENCH_lake := foreign_tpch
BENCH_log-store := log_store $(if $(FROM),--before $(abspath $(FROM)))
BENCH_replication := streaming
BENCH_results := large_results
BENCH_planning := planning --before $(abspath $(FROM))
BENCH_sql-http := sql_http
BENCH_storage := storage $(if $(FROM),--before $(abspath $(FROM)))
BENCH_text-search := text_search
BENCH_tpch-versions := tpch_versions --before $(abspath $(FROM))
BENCH_vectors := vectors $(if $(FROM),--before $(abspath $(FROM)))
BENCH_versions := versions --before $(abspath $(FROM))

bench: bench-name $(if $(filter $(WHAT),$(BENCHES_WITH_POSTGRESQL)),setup-tests,setup) release ## measure beside peers; WHAT=tpch, tpcds, pgbench, versions, … chooses the benchmark
	@$(SUITE) $(or $(BENCH_$(WHAT)),$(WHAT))

bench-name:
	@$(if $(filter $(WHAT),$(BENCHES) $(BENCHES_WITH_POSTGRESQL)),,$(error WHAT is one of: $(sort $(BENCHES) $(BENCHES_WITH_POSTGRESQL))))

# `make bench-tpch` is `make bench WHAT=tpch`.
$(addprefix bench-,$(BENCHES) $(BENCHES_WITH_POSTGRESQL)):
	@$(MAKE) bench WHAT=$(@:bench-%=%)
