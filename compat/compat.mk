# Run third-party clients against etcd and pyetcd. Each client is built once, outside the repository.
#   make compat                          Run all clients, and write build/compat.html.
#   make compat COMPAT="--only 'go*'"    Run only the matching clients.
#   make release-recordings              Record how etcd 3.5 and 3.6 differ from 3.7, for --compat-release and --own-release.
#   make record-bench                    Measure what recording and replaying traffic costs.
#   make replays                         Count the false differences in replays of fresh recordings.
#   make planted-bugs                    Check the verdicts of run, stress and replay on servers with planted bugs.
COMPAT ?= --skip 'kubernetes*'

.PHONY: compat release-recordings record-bench replays planted-bugs
compat: $(VENV)/.installed-test bytecode $(PEERS)/.built
	@mkdir -p build
	$(BIN)/pyetcd compat run --official $(PEERS)/etcd --ours $(BIN)/pyetcd --html build/compat.html $(COMPAT)

release-recordings: $(VENV)/.installed-test releases
	$(BIN)/python -m tests.compat.releases --server $(PEERS)/etcd-3.5 --rewrite 3.5
	$(BIN)/python -m tests.compat.releases --server $(PEERS)/etcd-3.6 --rewrite 3.6
	for each in 3.5 3.6; do \
	  $(BIN)/pyetcd conformance run --server $(PEERS)/etcd-$$each --cases conformance/cases --write-baseline conformance/releases/$$each.jsonl || test $$? = 1 || exit; \
	done

record-bench: $(VENV)/.installed-test bytecode $(PEERS)/.built bench-tools
	$(BIN)/python -m tests.compat.record.bench $(RECORD)

replays: $(VENV)/.installed-test bytecode $(PEERS)/.built backup-peers
	$(BIN)/python -m tests.compat.replay $(REPLAYS)

planted-bugs: $(VENV)/.installed-test bytecode $(PEERS)/.built backup-peers
	$(BIN)/python -m tests.conformance.planted $(PLANTED)
