#!/bin/sh
# Build the container images as `pyetcd` and `pyetcd-etcd`, and run them. Requires Docker.
set -eu
cd "$(dirname "$0")/.."
commit=$(git rev-parse HEAD)
docker build --build-arg PYETCD_COMMIT="$commit" --tag pyetcd .
docker build --build-arg PYETCD_COMMIT="$commit" --target etcd --tag pyetcd-etcd .

# Start a container with the given arguments of `docker run`, and check that a key survives a restart.
check_server() (
  container=$(docker run --detach --network none "$@")
  trap 'docker logs --tail 20 "$container"; docker rm --force --volumes "$container"' EXIT
  etcdctl() { docker exec "$container" etcdctl --dial-timeout=60s --command-timeout=60s "$@"; }
  etcdctl put greeting hello
  docker restart "$container"
  etcdctl get greeting --print-value-only | grep -x hello
)

config=$(mktemp)
trap 'rm "$config"' EXIT
echo 'name: without-data-dir' >"$config"
chmod 644 "$config"

check_server pyetcd
check_server --volume "$config:/etc/etcd.yml:ro" pyetcd --config-file=/etc/etcd.yml
check_server pyetcd-etcd
docker run --rm pyetcd-etcd etcdutl version
docker run --rm --volume "$PWD/tools:/tools:ro" --entrypoint python pyetcd -P /tools/smoke_test.py client judge migration
