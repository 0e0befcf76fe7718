# Build other etcd versions, kine and T4, and run the conformance tools against them.
#   make releases           Build etcd-3.7.5, etcd-3.6, etcd-3.6.0, etcd-3.5 and etcd-3.5.16 into .peers/bin.
#   make release-reports    Write build/conformance-pyetcd.html, conformance-3.6.html and conformance-3.5.html.
#   make kine-binary        Build .peers/bin/kine, which the tests of a migration from kine need.
#   make kine               Test kine with SQLite, and write build/kine-run.html and build/kine-hunt.html.

RELEASES := .peers/bin

.PHONY: releases release-reports histories hunt kine kine-binary kine-verdict t4
releases: $(RELEASES)/.releases $(RELEASES)/etcd-3.5.16 $(RELEASES)/etcd-3.6.0

$(RELEASES)/.releases: $(wildcard peers/etcd-*/go.mod peers/etcd-*/go.sum) peers/build_older_versions.sh
	$(ETCD_GO) bash peers/build_older_versions.sh $(RELEASES)
	@touch $@

release-reports: releases
	@mkdir -p build
	$(BIN)/python -m pyetcd.conformance.cli run --cases conformance/cases --server $(BIN)/pyetcd --title "pyetcd" --html build/conformance-pyetcd.html
	-$(BIN)/python -m pyetcd.conformance.cli run --cases conformance/cases --server $(RELEASES)/etcd-3.6 --any-release --title "etcd 3.6" --html build/conformance-3.6.html
	-$(BIN)/python -m pyetcd.conformance.cli run --cases conformance/cases --server $(RELEASES)/etcd-3.5 --any-release --title "etcd 3.5" --html build/conformance-3.5.html

$(RELEASES)/etcd-3.5.%:
	$(ETCD_GO) CGO_ENABLED=0 bash peers/build_release.sh go.etcd.io/etcd/server/v3 v3.5.$* $@

$(RELEASES)/etcd-3.6.%:
	$(ETCD_GO) CGO_ENABLED=0 bash peers/build_release.sh go.etcd.io/etcd/server/v3 v3.6.$* $@

histories: $(VENV)/.installed-test bytecode $(PEERS)/.built releases backup-peers
	$(BIN)/python -m tests.histories $(HISTORIES)

hunt: $(VENV)/.installed-test $(addprefix $(RELEASES)/etcd-,3.5.2 3.5.5 3.5.17)
	$(BIN)/python -m tests.conformance.old_releases $(HUNT)

kine-binary: $(RELEASES)/kine

$(RELEASES)/kine: peers/kine/go.mod peers/kine/go.sum peers/build_kine.sh
	bash peers/build_kine.sh $(RELEASES)
	@touch $@

# The migration tests use the version in kine/go.mod.
KINE_VERSION := 0.18.0
KINE_DEFAULTS := _journal_mode=WAL&_busy_timeout=30000&_synchronous=NORMAL&_txlock=immediate&_stmt_cache_size=20&cache=shared
KINE_SERVER := $(RELEASES)/kine-$(KINE_VERSION) --listen-address 127.0.0.1:{port} --metrics-bind-address 0 --endpoint sqlite://{data}/state.db?$(KINE_DEFAULTS)

$(RELEASES)/kine-%:
	CGO_ENABLED=1 bash peers/build_release.sh github.com/k3s-io/kine v$* $@

# Exit status 1 means that the tool found a difference, which does not fail this target.
kine: $(VENV)/.installed-test $(RELEASES)/kine-$(KINE_VERSION)
	@mkdir -p build
	$(BIN)/pyetcd conformance run --server '$(KINE_SERVER)' --title "kine $(KINE_VERSION)" --html build/kine-run.html || test $$? = 1
	$(BIN)/pyetcd conformance hunt --server '$(KINE_SERVER)' --title "kine $(KINE_VERSION)" --html build/kine-hunt.html $(HUNT) || test $$? = 1

kine-verdict: $(VENV)/.installed-test backup-peers $(RELEASES)/kine-$(KINE_VERSION)
	@mkdir -p build
	$(BIN)/python -m tests.conformance.other_servers kine '$(KINE_SERVER)' build/kine-run.html

T4_VERSION := 1.8.2
T4_SERVER := $(RELEASES)/t4-$(T4_VERSION) run --data-dir {data} --listen 127.0.0.1:{port} --metrics-addr 127.0.0.1:{peer}

$(RELEASES)/t4-%:
	CGO_ENABLED=0 bash peers/build_release.sh github.com/t4db/t4/cmd/t4 v$* $@

t4: $(VENV)/.installed-test backup-peers $(RELEASES)/t4-$(T4_VERSION)
	@mkdir -p build
	$(BIN)/python -m tests.conformance.other_servers t4 '$(T4_SERVER)' build/t4-kubernetes.html
	$(BIN)/pyetcd conformance run --server '$(T4_SERVER)' --title "T4 $(T4_VERSION)" --html build/t4-full.html || test $$? = 1
