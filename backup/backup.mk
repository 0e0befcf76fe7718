# Long runs of the backup, and the programs that its tests need.
#+  make backup-peers   SeaweedFS, kube-apiserver, kubectl and etcd 3.4 for the backup's tests  (micromamba)
#+  make backup-faults  recordings while source, bucket and recorder fail  (BACKUP="--seeds 20")
#+  make backup-bench   the figures of docs/concepts/benchmarks.md  (BACKUP="--only burst")
BACKUP ?=

CONDA_PEERS := .peers/conda
CONDA_PACKAGES := seaweedfs=4.18 kubernetes-server=1.34.3 kubernetes-client=1.34.3 etcd=3.4.16

.PHONY: backup-peers backup-faults backup-bench
backup-peers: $(CONDA_PEERS)/.installed

$(CONDA_PEERS)/.installed: backup/backup.mk
	@command -v micromamba >/dev/null || { echo "Install micromamba first: these programs come from conda-forge." >&2; exit 1; }
	rm -rf $(CONDA_PEERS)
	micromamba create --yes --quiet --prefix "$(CURDIR)/$(CONDA_PEERS)" --override-channels --channel conda-forge $(CONDA_PACKAGES)
	@touch $@

backup-faults: $(VENV)/.installed-test bytecode $(PEERS)/.built releases backup-peers
	$(BIN)/python -m tests.backup.faults $(BACKUP)

backup-bench: $(VENV)/.installed-test bytecode $(PEERS)/.built backup-peers
	$(BIN)/python -m tests.backup.bench $(BACKUP)
