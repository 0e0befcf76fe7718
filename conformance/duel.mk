# Differential tests of pyetcd against etcd. Each seed and each group of cases is a target, so that they run in parallel.
# Example: make duel DUEL_SEED=100 DUEL_JOBS=2 DUEL_CACHE=0

DUEL_SEED ?= 1
# There is one more job than cores, because clusters often wait for elections and leases.
DUEL_JOBS ?= $(shell expr $$(getconf _NPROCESSORS_ONLN) + 1)
# pyetcd's --value-cache-bytes. By default, the last digit of the seed selects no cache, a small cache or the default.
DUEL_CACHE ?= $(if $(filter %1 %4 %7,$*),0,$(if $(filter %2 %5 %8,$*),500))
DUEL_NODE_STEPS := 10000
DUEL_CLUSTER_STEPS := 5000
# The groups of single-node conformance cases that also run on three members.
DUEL_CASES := traps auth maintenance kv watch txn lease election lock
# These flags save CPU time on single nodes. Clusters keep the default flags.
DUEL_NODE_FLAGS := --bcrypt-cost=4 --unsafe-no-fsync

# $(call duel_seeds,KIND,COUNT) names the targets for COUNT seeds, and $(call duel,FLAGS) is the command.
duel_seeds = $(addprefix duel-$1-,$(shell seq -f %.0f $(DUEL_SEED) $$(($(DUEL_SEED) + $2 - 1))))
duel = $(BIN)/pyetcd conformance duel --reference '$(strip $(PEERS)/etcd $1)' --endpoint '$(strip $(BIN)/pyetcd $1 $(DUEL_CACHE:%=--value-cache-bytes=%))'
DUEL_PARALLEL = --no-print-directory --keep-going --jobs $(DUEL_JOBS) $(if $(filter output-sync,$(.FEATURES)),--output-sync)

.PHONY: duel duel-quick
duel: $(VENV)/.installed-test bytecode $(PEERS)/.built
	@$(MAKE) $(DUEL_PARALLEL) $(DUEL_CASES:%=duel-cases-%) $(call duel_seeds,cluster,5) $(call duel_seeds,node,20)

duel-quick: $(VENV)/.installed-test bytecode $(PEERS)/.built
	@$(MAKE) $(DUEL_PARALLEL) DUEL_NODE_STEPS=5000 DUEL_CLUSTER_STEPS=2000 \
	  $(call duel_seeds,cluster,1) duel-cases-txn duel-cases-watch $(call duel_seeds,node,4)

duel-node-%:
	$(call duel,$(DUEL_NODE_FLAGS)) --seed $* --steps $(DUEL_NODE_STEPS) --save build/duel/node

duel-cluster-%:
	$(call duel,) --members 3 --seed $* --steps $(DUEL_CLUSTER_STEPS) --save build/duel/cluster

duel-cases-%:
	$(call duel,) --members 3 --seed $(DUEL_SEED) --cases $*
