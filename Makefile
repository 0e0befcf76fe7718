# One command per wish; every target works on a fresh clone, and brings what it needs.
#
#   make serve     a server on port 2379                                    ARGS="--data-dir /tmp/d" adds flags
#   make test      what every change must pass: some ten minutes            PYTEST="tests/state/mvcc -k compact"
#
#   make compiled  the same server for a third less CPU                   (C compiler; some minutes, once)
#   make cluster   three members in one terminal, Ctrl-C stops them         (Rust; some minutes, once)
#   make quick     while you write: unit tests, twins and scripts, no servers, no network; two minutes
#   make test-all  what CI runs: more seeds, earlier releases of etcd, official etcd against its recordings
#   make check     style, types of the built wheel, generated code, import arrows
#   make more      everything else: benchmarks, faults, simulations, other people's clients
#
#+  make coverage  which branches of the core the quick tests take
#+  make peers     official etcd tools into .peers/bin  (Go)
#+  make engine    rebuild the Raft extension  (Rust)
#+  make wheel     the wheels for users into dist/, the raft engine in them  (Rust)
#+  make bench     ours beside official etcd, half an hour  (BENCH="--only put --quick")
#+  make bench-before  ours beside an earlier version, exact to a few percent  (BENCH="../earlier/.venv/bin/pyetcd")
#+  make bench-cluster  three members of ours beside three official ones  (BENCH="--runs 1")
#+  make compat    other people's clients on official etcd and on ours  (COMPAT="--only 'go*'")
#+  make kubernetes  kube-apiserver and Kubernetes' storage tests on both  (KUBERNETES="--only script")
#+  make simulate  members in a simulated world, every fault at any moment  (SIMULATE="--seeds 5000 --worlds members")
#+  make simulate-compiled  the same with the compiled server's code
#+  make micro     the hot paths one by one (codec, store, hub, HTTP/2), CPU time
#+  make duel      200,000 random calls to official etcd and ours, compared byte by byte; recorded cases on three members
#+  make fuzz      atheris at every input strangers reach  (FUZZ="--target json --seconds 600")
#+  make upstream  etcd's own test suites against ours  (UPSTREAM="--only Auth --jobs 4")
#+  make upstream UPSTREAM=robustness  etcd's robustness tests: traffic, a fault, a judgement
#+  make round-trip  200,000 keys from official etcd to ours and back, by snapshots and data directories
#+  make migrate-faults   migrations and replacements there and back while everything fails  (MIGRATE="--seeds 20")
#+  make migrate-bench    300,000 keys there and back under load, beside make-mirror; then member by member
#+  make migrate-kubernetes  a control plane there and back under load; builds Kubernetes first, as make kubernetes does
#+  make operators  the operator of docs/guides/testing/kubernetes-operators.md and one in Go, with their tests; builds Kubernetes first, too
#+  make soak      one server under mixed load and kill -9: memory, files and disk  (SOAK="--seconds 600")
#+  make mixed     official 3.7, 3.6 and 3.5 members beside ours  (MIXED="--only 3.6")
#+  make upgrade   three members go from an earlier version to this one and back, under load  (UPGRADE="--from COMMIT")
#+  make cluster-faults  three members while everything fails  (FAULTS="--seconds 1800 --seed 2 --members opp")
#+  make clean     remove everything that these have made

.PHONY: help more
help:
	@sed -n 's/^#   //p' Makefile

more:
	@sed -n 's/^#+  //p' $(MAKEFILE_LIST)

PYTHON ?=
ARGS ?=
PYTEST ?=
CACHE ?= -p no:cacheprovider
BENCH ?=
MIGRATE ?=
SOAK ?=
FAULTS ?=
UPGRADE ?=
SIMULATE ?=
MIXED ?=
UPSTREAM ?=
FUZZ ?=

VENV := .venv
BIN := $(VENV)/bin
PEERS := .peers/bin
# Compilers that are too old, as Debian 12's, count as none. From 1.21 on Go fetches the release that a module asks for.
GO := $(shell go version 2>/dev/null | awk -F. '$$2 + 0 >= 21')
RUST := $(shell cargo --version 2>/dev/null | awk -F. '$$2 + 0 >= 85')
# Packaging facts: when one of these changes the package is installed again. An editable
# install follows the code itself, so code is not among them, except what is compiled.
PACKAGING := pyproject.toml setup.py $(wildcard migrate/__init__.py backup/__init__.py conformance/__init__.py compat/__init__.py)
# A member among others needs the raft engine, which Rust compiles; one alone does without.
ENGINE := $(if $(RUST),$(VENV)/.engine)

.PHONY: serve cluster test test-all quick coverage check peers bench bench-tools micro simulate soak duel upstream fuzz round-trip \
  cluster-faults upgrade migrate-faults migrate-bench migrate-kubernetes clean
.DELETE_ON_ERROR:

serve: $(VENV)/.installed
	@$(BIN)/python -m tools.serve $(ARGS)

cluster: $(VENV)/.installed $(ENGINE)
	@$(BIN)/python -m tools.cluster $(ARGS)

.PHONY: compiled
compiled: $(VENV)/.installed $(ENGINE)
	@$(BIN)/python -m tools.compiled

# With bytecode even where Python is told to write none: to make that of the tests anew costs each worker 7 s of CPU.
RUN_TESTS := PYTHONDONTWRITEBYTECODE= $(BIN)/python -m pytest

TEST := $(RUN_TESTS) -n auto --dist loadfile --no-loadscope-reorder $(CACHE) --benchmark-disable
BRIEF := -m "not all" --hypothesis-profile=brief

test: test-tools
	$(TEST) $(BRIEF) $(PYTEST)

test-all: test-tools releases-if-go
	$(TEST) $(PYTEST)

# Side by side: pip keeps one processor busy at most, and Go takes the others meanwhile.
.PHONY: test-tools
test-tools:
	@$(MAKE) --no-print-directory --silent --jobs 2 $(VENV)/.collected peers-if-go
	@$(if $(RUST),true,echo "Without Rust 1.85 or newer, tests of several members skip.")

# Makes the bytecode of all that the tests import, once; otherwise every worker would, at the same time.
$(VENV)/.collected: $(VENV)/.installed-test
	@$(RUN_TESTS) --collect-only $(CACHE) >/dev/null || true
	@touch $@

QUICK := $(RUN_TESTS) -n auto --dist worksteal $(CACHE) --benchmark-disable --offline

quick: $(VENV)/.collected
	$(QUICK) --ignore=tests/simulation $(BRIEF) $(PYTEST)

coverage: $(VENV)/.installed-test
	$(QUICK) --cov --cov-report=term-missing:skip-covered $(PYTEST)

check: $(VENV)/.installed-dev
	$(BIN)/ruff check .
	$(BIN)/ruff format --check --quiet .
	$(BIN)/python -m tools.typecheck
	$(BIN)/python protos/generate.py --check
	$(BIN)/python -m pytest -p no:cacheprovider \
	  tests/repository/test_architecture.py tests/repository/test_tracked_files.py tests/repository/test_citations.py
	$(BIN)/python -m tools.long_files

.PHONY: docs
docs: $(VENV)/.installed-docs
	NO_MKDOCS_2_WARNING=1 $(BIN)/python -m mkdocs build --strict
	@echo "To read and search the site, run: $(BIN)/python -m mkdocs serve"

.PHONY: wheel
wheel: $(VENV)/.installed-dev
	@$(BIN)/python -m tools.wheel dist

peers: $(PEERS)/.built

bench: $(VENV)/.installed-test bytecode $(PEERS)/.built bench-tools
	$(BIN)/python -m tests.bench.side_by_side $(BENCH)

.PHONY: bench-before bench-cluster
bench-before: $(VENV)/.installed-test bytecode $(PEERS)/.built bench-tools
	$(BIN)/python -m tests.bench.before $(BENCH)

bench-cluster: $(VENV)/.installed-test bytecode $(PEERS)/.built bench-tools
	@mkdir -p build
	$(BIN)/python -m tests.bench.clusters $(BENCH)

micro: $(VENV)/.installed-test
	$(BIN)/python -m pytest -p no:cacheprovider tests/bench --benchmark-only \
	  --benchmark-timer=time.process_time --benchmark-columns=min,median,iqr,rounds

simulate: $(VENV)/.installed-test
	$(BIN)/python -m tests.simulation $(SIMULATE)

# The tests lie beside no pyetcd there, so that the compiled one is imported.
.PHONY: simulate-compiled
simulate-compiled: compiled
	@mkdir -p build/compiled/beside && ln -sfn $(CURDIR)/tests build/compiled/beside/tests
	PYTHONPATH=build/compiled/beside build/compiled/bin/python -P -m tests.simulation $(SIMULATE)

upstream: $(VENV)/.installed-test $(PEERS)/.built releases
	$(BIN)/python -m tests.upstream $(UPSTREAM)

soak: $(VENV)/.installed-test $(PEERS)/.built bench-tools
	$(BIN)/python -m tests.bench.soak $(SOAK)

cluster-faults: $(VENV)/.installed-test bytecode $(PEERS)/.built
	$(BIN)/python -m tests.clusters.faults $(FAULTS)

.PHONY: mixed
mixed: $(VENV)/.installed-test bytecode $(PEERS)/.built releases
	$(BIN)/python -m tests.clusters.mixed $(MIXED)

upgrade: $(VENV)/.installed-test bytecode $(PEERS)/.built
	$(BIN)/python -m tests.upgrades.rolling $(UPGRADE)

round-trip: $(VENV)/.installed-test $(PEERS)/.built
	PYETCD_ROUND_TRIP_KEYS=200000 $(BIN)/python -m pytest -p no:cacheprovider tests/e2e/test_round_trip.py

ALONE := auth election kv lease lock maintenance traps txn watch

duel: $(VENV)/.installed-test $(PEERS)/.built
	$(BIN)/pyetcd conformance duel --reference $(PEERS)/etcd --endpoint $(BIN)/pyetcd --seeds 20 --steps 10000
	$(BIN)/pyetcd conformance duel --reference $(PEERS)/etcd --endpoint $(BIN)/pyetcd --members 3 --seeds 5 --steps 5000
	$(BIN)/pyetcd conformance duel --reference $(PEERS)/etcd --endpoint $(BIN)/pyetcd --members 3 $(ALONE:%=--cases %)

fuzz: $(VENV)/.installed-test
	$(BIN)/python -m pip install --quiet --disable-pip-version-check --editable '.[test,fuzz]'
	$(BIN)/python -m tests.fuzz $(FUZZ)

migrate-faults: $(VENV)/.installed-test bytecode $(PEERS)/.built
	$(BIN)/python -m tests.migrate.faults $(MIGRATE)
	$(BIN)/python -m tests.migrate.replace.faults $(MIGRATE)

migrate-bench: $(VENV)/.installed-test bytecode $(PEERS)/.built
	@mkdir -p build
	$(BIN)/python -m tests.migrate.bench $(MIGRATE)
	$(BIN)/python -m tests.migrate.replace.bench $(MIGRATE)

.PHONY: operators
operators: $(VENV)/.installed-test
	$(BIN)/python -m tests.testing.operators

migrate-kubernetes: $(VENV)/.installed-test bytecode $(PEERS)/.built
	$(BIN)/python -m tests.migrate.kubernetes $(MIGRATE)
	$(BIN)/python -m tests.migrate.kubernetes --replace $(MIGRATE)

clean:
	rm -rf $(VENV) .peers build dist raftcore/target pyetcd/consensus/raft/*.so *.egg-info .mypy_cache .ruff_cache .pytest_cache

# --- Python: three depths of one environment, each a stamp ---------------------------------------

# setuptools warns in a box of stars that an editable install follows the sources, which is what it is for
INSTALL := PYTHONWARNINGS=ignore $(BIN)/python -m pip install --quiet --disable-pip-version-check

# Without bytecode, which would take a third of the time: each start makes what it lacks, and tests make all of it.
$(VENV)/.installed: $(PACKAGING)
	@sh tools/environment.sh $(VENV) $(PYTHON)
	@echo "installing pyetcd and what it needs, once"
	@PYETCD_ENGINE=without $(INSTALL) --no-compile --editable .
	@touch $@

$(VENV)/.installed-test: $(VENV)/.installed $(ENGINE)
	@echo "installing what the tests need"
	@PYETCD_ENGINE=without $(INSTALL) --no-compile --editable '.[test]'
	@touch $@

$(VENV)/.installed-docs: $(VENV)/.installed
	@echo "installing the documentation tools"
	@PYETCD_ENGINE=without $(INSTALL) --editable '.[docs]'
	@touch $@

$(VENV)/.installed-dev: $(VENV)/.installed-test
	@echo "installing what the checks need"
	@PYETCD_ENGINE=without $(INSTALL) --editable '.[test,dev]'
	@touch $@

# Rebuilds the Raft extension even if the timestamps say that it is current.
.PHONY: engine
engine:
	@rm -f $(VENV)/.engine
	@$(MAKE) --no-print-directory $(VENV)/.engine

$(VENV)/.engine: $(wildcard raftcore/Cargo.* raftcore/src/*.rs raftcore/*/Cargo.toml raftcore/*/src/*.rs) | $(VENV)/.installed
	@echo "building the raft engine; this takes some minutes, once"
	@PYETCD_ENGINE=required $(INSTALL) --editable .
	@touch $@

# Where Python may not write bytecode by itself, every start of a server would compile all of this anew: 0.25 s of CPU.
.PHONY: bytecode
bytecode: $(VENV)/.installed
	@$(BIN)/python -m compileall -q pyetcd migrate backup conformance compat $(VENV)/lib >/dev/null || true

# --- Go: the official tools, pinned by peers/go.mod ------------------------------------------------

.PHONY: peers-if-go releases-if-go
ifdef GO
# No data for debuggers, in all builds, which so share Go's cache. With this and GOGC etcd takes 100 s of CPU, not 115.
export GOFLAGS := $(shell go env GOFLAGS) -gcflags=all=-dwarf=false -ldflags=-w
peers-if-go: $(PEERS)/.built
releases-if-go: releases
else
releases-if-go:
peers-if-go:
	@echo "Without Go 1.21 or newer, tests against the official etcd tools skip."
endif

# Nicely: beside it pip and Rust have steps that must follow each other, and Go fills their gaps.
$(PEERS)/.built: peers/go.mod peers/go.sum peers/build.sh
	GOGC=400 nice bash peers/build.sh $(PEERS)
	@touch $@

bench-tools: $(PEERS)/load

$(PEERS)/load: $(wildcard tests/bench/load/*.go) tests/bench/load/go.mod
	@mkdir -p $(PEERS)
	cd tests/bench/load && CGO_ENABLED=0 go build -trimpath -o ../../../$(PEERS)/load .
	@touch $@

include backup/backup.mk
include conformance/peers.mk
include compat/compat.mk
include compat/kubernetes/kubernetes.mk
