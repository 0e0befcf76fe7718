# Long-running backup tests and the programs that they need.
#+  Backup:
#+  make backup-peers        Install SeaweedFS, Kubernetes and etcd 3.4 for the backup tests. Requires micromamba.
#+  make backup-faults       Inject faults into the cluster, the archive, the clock and the backup process.
#+                             Example: BACKUP="--seeds 20"
#+  make backup-bench        Run the backup benchmarks of docs/concepts/benchmarks.md.
#+                             Example: BACKUP="--only burst"
#+  make kubernetes-schemas  Regenerate the field names of Kubernetes objects from tools/kubernetes_schemas/go.mod.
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

.PHONY: kubernetes-schemas
kubernetes-schemas:
	cd tools/kubernetes_schemas && schemas=$$(go run .) && printf '%s\n' "$$schemas" > ../../backup/kubernetes/schemas.json
