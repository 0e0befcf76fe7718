# Run Kubernetes against etcd and pyetcd. Requires Go. The first build takes about 30 minutes on one core.
#   make kubernetes                               Run all parts, and write build/kubernetes.md.
#   make kubernetes KUBERNETES="--only script"    Run one part. The report keeps the last results of the other parts.
#   make kubernetes KUBERNETES="--only members"   Run the script on three members, and kill the leader under load.
KUBERNETES ?=

.PHONY: kubernetes
kubernetes: $(VENV)/.installed-test bytecode $(PEERS)/.built
	$(BIN)/python -m pyetcd.compat.kubernetes --official $(PEERS)/etcd --ours $(BIN)/pyetcd \
	  --results build/kubernetes.json --report build/kubernetes.md $(KUBERNETES)
