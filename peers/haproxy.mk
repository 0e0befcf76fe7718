# Unpack the HAProxy of other Debian suites into .peers/haproxy, and test deploy/etcd_proxy.py with it.

HAPROXY_SUITES ?= bookworm experimental
PROXY_TESTS := tests/migrate/held_clients tests/deploy/test_proxy_service.py tests/migrate/kubernetes/test_guide.py \
  tests/docs/test_migrate.py

.PHONY: current-haproxy proxy-versions
current-haproxy: .peers/haproxy/trixie/bin/haproxy

.peers/haproxy/trixie/bin/haproxy: peers/unpack_haproxy.sh
	bash peers/unpack_haproxy.sh trixie .peers/haproxy/trixie

# Each run downloads the packages again, because the newest version changes.
proxy-versions: backup-peers test-tools releases
	set -e; for suite in $(HAPROXY_SUITES); do \
	  bash peers/unpack_haproxy.sh $$suite .peers/haproxy/$$suite; \
	  PATH="$(CURDIR)/.peers/haproxy/$$suite/bin:$$PATH" PYETCD_HAPROXY_FROM_PATH=1 \
	    $(TEST) --release $(PROXY_TESTS) $(PYTEST); \
	done
