# Long-running backup tests and the programs that they need.
BACKUP ?=

CONDA_PEERS := .peers/conda
KUBERNETES_VERSION := 1.34.3
CONDA_PACKAGES := seaweedfs=4.18 kubernetes-server=$(KUBERNETES_VERSION) kubernetes-client=$(KUBERNETES_VERSION) etcd=3.4.16

.PHONY: backup-peers backup-faults backup-bench
backup-peers: $(CONDA_PEERS)/.installed

$(CONDA_PEERS)/.installed: backup/backup.mk
	@command -v micromamba >/dev/null || { echo "micromamba was not found. Install it first, because the backup tests use programs from conda-forge." >&2; exit 1; }
	rm -rf $(CONDA_PEERS)
	micromamba create --yes --quiet --prefix "$(CURDIR)/$(CONDA_PEERS)" --override-channels --channel conda-forge $(CONDA_PACKAGES)
	@touch $@

backup-faults: $(VENV)/.installed-test bytecode $(PEERS)/.built releases backup-peers
	$(BIN)/python -m tests.backup.faults $(BACKUP)

backup-bench: $(VENV)/.installed-test bytecode $(PEERS)/.built backup-peers
	$(BIN)/python -m tests.backup.bench $(BACKUP)

# Regenerates the field names of Kubernetes objects from tools/kubernetes_schemas/go.mod.
.PHONY: kubernetes-schemas
kubernetes-schemas:
	cd tools/kubernetes_schemas && schemas=$$(go run .) && printf '%s\n' "$$schemas" > ../../backup/kubernetes/schemas.json
