# Every target works in a fresh clone and installs the Python packages that it needs.
# `make help` prints the lines that begin with "#" and three spaces. `make more` prints those that begin with "#+".
#
#   make serve      Start a server on port 2379.
#                     Example: ARGS="--data-dir /tmp/data"
#   make test       Run the short tests and one scenario for each main use (five to ten minutes).
#                     Example: PYTEST="tests/state/mvcc -k compact"
#   make quick      Run the tests that need no server or network (about two minutes).
#   make test-all   Run the short and the long tests, as CI does.
#   make check      Check style, types, generated code and import layers.
#   make docs       Build the documentation site into build/docs.
#   make cluster    Start a three-node cluster in this terminal. Downloads Rust once, if necessary.
#   make compiled   Build the server with mypyc, which reduces CPU usage. Requires a C compiler.
#   make more       List further targets, such as benchmarks and the release check.
#
#+  make release-check  Run the long checks that CI leaves out (several hours). STAGES=--help describes them.
#+                        Example: STAGES="duel upstream" SEED=7
#+  make duel-quick     Send the same random requests to etcd and pyetcd, and compare the responses (about five minutes).
#+  make simulate       Run the deterministic simulation with fault injection.
#+                        Example: SIMULATE="--cpu-seconds 60 --first 1000"
#+  make coverage       Measure the branch coverage of the core packages with the quick tests.
#+  make bench          Compare pyetcd with etcd and other peers, and update the benchmarks page (about 20 minutes).
#+                        Example: BENCH="--only requests cluster"
#+  make bench-before   Compare CPU usage with an earlier version of pyetcd.
#+                        Example: BENCH="../earlier/.venv/bin/pyetcd"
#+  make peers          Build etcd, etcdctl and other reference binaries into .peers/bin. Requires Go.
#+  make engine         Build the Raft extension. Downloads Rust if necessary.
#+  make wheel          Build wheels with the Raft extension into dist/. Requires Rust.
#+  make images         Build both container images, and check that they serve requests. Requires Docker.
#+  make clean          Delete the virtual environment and all build output.
#
# The other targets are the stages of tools/release_check.py, the programs that they need, and special benchmarks.
# A variable such as UPSTREAM passes options to the program in the recipe, whose --help lists them.

.PHONY: help more
help:
	@sed -n 's/^#   //p' Makefile

more:
	@sed -n 's/^#+  //p' Makefile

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
STAGES ?=
SEED ?= 1

VENV := .venv
BIN := $(VENV)/bin
PEERS := .peers/bin
# A compiler that is too old, such as Debian 12's, is ignored. Go 1.21 and later download the version that a module needs.
GO := $(shell go version 2>/dev/null | awk -F. '$$2 + 0 >= 21')
RUST := $(shell cargo --version 2>/dev/null | awk -F. '$$2 + 0 >= 96')
# The package is reinstalled when one of these files changes. Other changes take effect through the editable installation.
PACKAGING := pyproject.toml setup.py $(wildcard deploy/etcd_proxy.py migrate/__init__.py backup/__init__.py conformance/__init__.py compat/__init__.py)
LINKS := $(addprefix pyetcd/,backup compat conformance migrate)
# Multi-node clusters need the Raft extension, which is written in Rust. A single node does not.
ENGINE := $(if $(RUST),$(VENV)/.engine)

.PHONY: serve cluster test test-all quick coverage check peers bench bench-tools micro simulate soak upstream fuzz round-trip \
  cluster-faults upgrade migrate-faults migrate-bench migrate-kubernetes clean
.DELETE_ON_ERROR:

serve: $(VENV)/.installed
	@$(BIN)/python -m tools.run_server $(ARGS)

cluster: $(VENV)/.installed $(VENV)/.engine
	@$(BIN)/python -m tools.run_cluster $(ARGS)

.PHONY: compiled
compiled: $(VENV)/.installed $(ENGINE)
	@$(BIN)/python -m tools.build_mypyc

# The tests always write bytecode, because compiling them would cost each worker 7 s of CPU.
RUN_TESTS := PYTHONDONTWRITEBYTECODE= $(BIN)/python -m pytest

TEST := $(RUN_TESTS) -n auto --dist loadfile --no-loadscope-reorder $(CACHE) --benchmark-disable
BRIEF := -m "not all or named" --hypothesis-profile=brief

test: test-tools
	$(TEST) $(BRIEF) $(PYTEST)

test-all: test-tools releases-if-go
	$(TEST) $(PYTEST)

.PHONY: test-compiled test-release release-check
test-compiled: backup-peers test-tools releases kine-binary compiled
	PYETCD_UNDER_TEST="'$(CURDIR)/build/compiled/bin/pyetcd'" $(TEST) $(BRIEF) $(PYTEST)

# Status 5 means that PYTEST selects no test of that step.
test-release: $(VENV)/.installed-dev backup-peers test-tools releases kine-binary current-haproxy .peers/helm3/bin/helm
	$(RUN_TESTS) $(CACHE) --release -m idle $(PYTEST); idle=$$?; \
	  $(TEST) --release -m "release and not idle" $(PYTEST); others=$$?; \
	  case $$idle$$others in 00 | 05 | 50) ;; *) exit 1 ;; esac

release-check: $(VENV)/pyvenv.cfg
	@$(BIN)/python -m tools.release_check --seed $(SEED) $(STAGES)

# The Python, Rust and Go builds are independent, so they run in parallel.
.PHONY: test-tools
test-tools:
	@$(MAKE) --no-print-directory --silent --jobs 3 $(VENV)/.collected $(VENV)/.installed-test peers-if-go .peers/.downloaded
	@$(if $(RUST),true,test -e $(VENV)/.engine || \
	  echo "Without Rust 1.96 or newer, the tests of multi-node clusters are skipped until you run 'make engine'.")

# The separate cache leaves the user's own programs at their versions. `make backup-peers` installs the same programs.
.peers/.downloaded: backup/backup.mk pyetcd/launch/tools.py | $(VENV)/.test-packages
	@test -e $(CONDA_PEERS)/.installed || { XDG_CACHE_HOME="$(CURDIR)/.peers" \
	  $(BIN)/pyetcd tools install --kubernetes-version $(KUBERNETES_VERSION) >/dev/null && touch $@; } || \
	  echo "The tests that need the missing programs are skipped."

# Compiles the bytecode of everything that the tests import. Otherwise all workers would do that at the same time.
$(VENV)/.collected: $(VENV)/.test-packages
	@$(RUN_TESTS) --collect-only $(CACHE) >/dev/null || true
	@touch $@

QUICK := $(RUN_TESTS) -n auto --dist worksteal $(CACHE) --benchmark-disable --offline

quick: $(VENV)/.installed-test $(VENV)/.collected
	$(QUICK) --ignore=tests/simulation $(BRIEF) $(PYTEST)

coverage: $(VENV)/.installed-test
	$(QUICK) --cov --cov-report=term-missing:skip-covered $(PYTEST)

check: $(VENV)/.installed-dev
	$(BIN)/ruff check .
	$(BIN)/ruff format --check --quiet .
	$(BIN)/python -m mypy
	$(BIN)/python protos/generate.py --check
	$(BIN)/python -m tools.generate_proxy --check
	$(BIN)/python -m pytest -p no:cacheprovider \
	  tests/repository/test_architecture.py tests/repository/test_tracked_files.py tests/repository/test_citations.py
	$(BIN)/python -m tools.list_long_files

.PHONY: oldest
oldest: $(VENV)/.installed $(ENGINE)
	$(BIN)/python -m tools.check_oldest_dependencies $(PYTEST)

# The client's behavior on a Python version does not depend on the server, so one server is enough for CI.
NEWEST_TESTS ?= not [etcd] and not [etcd- and not [grpc-proxy
NEWEST_PYTHONS := 3.15
.PHONY: newest
newest: $(VENV)/.installed $(ENGINE) peers-if-go
	for version in $(NEWEST_PYTHONS); do sh tools/check_python_version.sh $$version -k '$(NEWEST_TESTS)' $(PYTEST) || exit; done

.PHONY: docs
docs: $(VENV)/.installed-docs
	NO_MKDOCS_2_WARNING=1 $(BIN)/python -m mkdocs build --strict
	@echo "To read and search the site, run: $(BIN)/python -m mkdocs serve"

.PHONY: wheel
wheel: $(VENV)/.installed-dev
	@$(BIN)/python -m tools.wheel dist

.PHONY: images
images:
	sh tools/check_images.sh

peers: $(PEERS)/.built

bench: $(VENV)/.installed-test bytecode $(PEERS)/.built bench-tools
	$(BIN)/python -m tests.bench $(BENCH)

.PHONY: bench-before
bench-before: $(VENV)/.installed-test bytecode $(PEERS)/.built bench-tools
	$(BIN)/python -m tests.bench.regression $(BENCH)

micro: $(VENV)/.installed-test
	$(BIN)/python -m pytest -p no:cacheprovider tests/bench --benchmark-only \
	  --benchmark-timer=time.process_time --benchmark-columns=min,median,iqr,rounds

simulate: $(VENV)/.installed-test
	$(BIN)/python -m tests.simulation $(SIMULATE)

.PHONY: simulate-client
simulate-client: $(VENV)/.installed-test
	$(BIN)/python -m tests.simulation.python_client $(SIMULATE)

.PHONY: simulate-mutations
simulate-mutations: $(VENV)/.installed-test
	$(BIN)/python -m tests.simulation.mutation_report $(SIMULATE)

# The tests are linked into a directory without pyetcd's source, so that Python imports the mypyc build.
.PHONY: simulate-compiled
simulate-compiled: $(VENV)/.installed-test compiled
	@mkdir -p build/compiled/test-path && ln -sfn $(CURDIR)/tests build/compiled/test-path/tests
	PYTHONPATH=build/compiled/test-path build/compiled/bin/python -P -m tests.simulation $(SIMULATE)

.PHONY: check-compiled
check-compiled: simulate-compiled
	build/compiled/bin/python -P tools/smoke_test.py

upstream: $(VENV)/.installed-test bytecode $(PEERS)/.built releases
	$(BIN)/python -m tests.upstream $(UPSTREAM)

.PHONY: robustness
robustness: $(VENV)/.installed-test bytecode $(PEERS)/.built
	$(BIN)/python -m tests.upstream robustness $(UPSTREAM)

soak: $(VENV)/.installed-test $(PEERS)/.built bench-tools
	$(BIN)/python -m tests.bench.soak $(SOAK)

.PHONY: soak-cluster
soak-cluster: $(VENV)/.installed-test bytecode $(PEERS)/.built bench-tools
	$(BIN)/python -m tests.bench.aging $(SOAK)

cluster-faults: $(VENV)/.installed-test bytecode $(PEERS)/.built
	$(BIN)/python -m tests.clusters.faults $(FAULTS)

.PHONY: mixed
mixed: $(VENV)/.installed-test bytecode $(PEERS)/.built releases
	$(BIN)/python -m tests.clusters.mixed $(MIXED)

upgrade: $(VENV)/.installed-test bytecode $(PEERS)/.built
	$(BIN)/python -m tests.upgrades.rolling $(UPGRADE)

round-trip: $(VENV)/.installed-test $(PEERS)/.built
	PYETCD_ROUND_TRIP_KEYS=200000 $(BIN)/python -m pytest -p no:cacheprovider tests/e2e/test_round_trip.py

fuzz: $(VENV)/.installed-test
	$(INSTALL) --editable '.[test,fuzz]'
	$(BIN)/python -m tests.fuzz $(FUZZ)

migrate-faults: $(VENV)/.installed-test bytecode $(PEERS)/.built releases
	$(BIN)/python -m tests.migrate.guarantees --upstream $(MIGRATE)
	$(BIN)/python -m tests.migrate.methods.replace.faults $(MIGRATE)

.PHONY: migrate-mutations
migrate-mutations: $(VENV)/.installed-test bytecode
	$(BIN)/python -m tests.migrate.guarantees.mutation_report $(MIGRATE)

migrate-bench: $(VENV)/.installed-test bytecode $(PEERS)/.built releases
	@mkdir -p build
	$(BIN)/python -m tests.migrate.bench $(MIGRATE)
	$(BIN)/python -m tests.migrate.methods.replace.bench $(MIGRATE)
	$(BIN)/python -m tests.migrate.bench_load
	$(BIN)/python -m tests.migrate.methods.move.bench
	$(BIN)/python -m tests.migrate.held_clients.bench
	$(BIN)/python -m tests.migrate.held_clients.bench_watches
	$(BIN)/python -m tests.migrate.methods.move.bench_replication

.PHONY: exploration
exploration: $(VENV)/.installed-test backup-peers
	PATH="$(CURDIR)/.peers/helm/bin:$$PATH" $(RUN_TESTS) $(CACHE) -s tests/testing/control_plane/scheduled.py $(PYTEST)

backup-peers: .peers/helm/bin/helm
.peers/helm/bin/helm .peers/helm3/bin/helm: .peers/%/bin/helm:
	micromamba create --yes --quiet --prefix "$(CURDIR)/.peers/$*" --override-channels --channel conda-forge \
	  kubernetes-helm=$(if $(filter helm3,$*),3,4)

.PHONY: envtest
envtest: $(VENV)/.installed-test backup-peers
	$(RUN_TESTS) $(CACHE) tests/envtest/go_suite.py $(PYTEST)

.PHONY: operators
operators: $(VENV)/.installed-test backup-peers
	$(BIN)/python -m tests.testing.operators

migrate-kubernetes: $(VENV)/.installed-test bytecode $(PEERS)/.built
	$(BIN)/python -m tests.migrate.kubernetes $(MIGRATE)
	$(BIN)/python -m tests.migrate.kubernetes --replace $(MIGRATE)

clean:
	rm -rf $(LINKS) $(VENV) .peers build dist raftcore/target pyetcd/consensus/raft/*.so *.egg-info .mypy_cache .ruff_cache .pytest_cache

# --- The Python environment. Each stamp file records one completed installation step. -------------

INSTALL := sh tools/install.sh $(BIN)/python

# Only PYTHON= on the command line is binding. Other tools also export a variable with that name.
.PHONY: always
$(VENV)/pyvenv.cfg: always
	@sh tools/environment.sh $(VENV) $(if $(filter environment,$(origin PYTHON)),,$(PYTHON))

$(BIN)/uv: $(VENV)/pyvenv.cfg
	@PYETCD_UV= $(INSTALL) uv

# Editors and mypy cannot follow the import hook that maps pyetcd.backup to backup/ in an editable installation.
.PHONY: links
links: $(LINKS)
$(LINKS):
	@ln -sfn ../$(@F) $@

# Compiling all bytecode would take a third of the time, so each program compiles only what it imports.
$(VENV)/.installed: $(PACKAGING) $(VENV)/pyvenv.cfg | links
	@echo "Installing pyetcd and its dependencies"
	@$(INSTALL) --editable .
	@touch $@

$(VENV)/.test-packages: $(PACKAGING) $(VENV)/pyvenv.cfg | links
	@echo "Installing pyetcd and the test dependencies"
	@$(INSTALL) --editable '.[test]'
	@touch $(VENV)/.installed $@

$(VENV)/.installed-test: $(VENV)/.test-packages $(ENGINE)
	@touch $@

$(VENV)/.installed-docs: $(VENV)/.installed
	@echo "Installing the documentation tools"
	@$(INSTALL) --editable '.[docs]'
	@touch $@

$(VENV)/.installed-dev: $(VENV)/.installed-test
	@echo "Installing the linter and the type checker"
	@$(INSTALL) --editable '.[test,dev]'
	@touch $@

# Only these two targets may download Rust. The build then also needs the packages, to check an existing extension.
CAN_DOWNLOAD_RUST := $(filter cluster engine,$(MAKECMDGOALS))

# Checks the Raft extension even if the timestamps say that it is current.
.PHONY: engine
engine: $(VENV)/.engine

$(VENV)/.engine: $(wildcard raftcore/Cargo.* raftcore/src/*.rs raftcore/*/Cargo.toml raftcore/*/src/*.rs) \
  $(if $(filter engine,$(MAKECMDGOALS)),always) | $(VENV)/pyvenv.cfg $(if $(CAN_DOWNLOAD_RUST),$(VENV)/.installed)
	@$(BIN)/python -m pyetcd.cli.raft_extension $(if $(CAN_DOWNLOAD_RUST),,--no-download)
	@touch $@

# If Python is configured not to write bytecode, every server start would spend 0.25 s of CPU on compiling.
.PHONY: bytecode
bytecode: $(VENV)/.installed
	@$(BIN)/python -m compileall -q pyetcd migrate backup conformance compat $(VENV)/lib >/dev/null || true

# --- Go: the upstream tools, pinned by peers/go.mod ------------------------------------------------

.PHONY: peers-if-go releases-if-go
ifdef GO
# All builds omit debug information, so they share Go's cache. With this and GOGC, etcd builds in 100 CPU seconds, not 115.
export GOFLAGS := $(shell go env GOFLAGS) -gcflags=all=-dwarf=false -ldflags=-w
peers-if-go: $(PEERS)/.built
releases-if-go: releases
else
releases-if-go:
peers-if-go:
	@echo "Without Go 1.21 or newer, the tests that need etcd 3.5 to 3.7 are skipped."
endif

# etcd 3.7.1 is released with this Go version. Another version changes some of etcd's error messages.
ETCD_GO := GOTOOLCHAIN=go1.26.5

# Go builds at a low priority, because pip has the longest sequence of steps that cannot run in parallel.
$(PEERS)/.built: peers/go.mod peers/go.sum peers/build.sh
	$(ETCD_GO) GOGC=400 nice bash peers/build.sh $(PEERS)
	@touch $@

bench-tools: $(PEERS)/load

$(PEERS)/load: $(wildcard tests/bench/load/*.go) tests/bench/load/go.mod
	@mkdir -p $(PEERS)
	cd tests/bench/load && CGO_ENABLED=0 go build -trimpath -o ../../../$(PEERS)/load .
	@touch $@

include backup/backup.mk
include peers/other_servers.mk
include peers/haproxy.mk
include conformance/duel.mk
include compat/compat.mk
include compat/kubernetes/kubernetes.mk
