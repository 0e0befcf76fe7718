#!/usr/bin/env bash
# Build etcd-3.7.5, etcd-3.6 and etcd-3.5 at the versions that their go.mod files pin.
# usage: build_older_versions.sh TARGET_DIRECTORY
set -euo pipefail
target=$(mkdir -p "$1" && cd "$1" && pwd)
cd "$(dirname "$0")"
command -v go >/dev/null || { echo "Go is required to build etcd. Install it from https://go.dev" >&2; exit 1; }

for version in 3.7.5 3.6 3.5; do
  echo "Building etcd $version"
  (cd "etcd-$version" && CGO_ENABLED=0 go build -trimpath -o "$target/etcd-$version" go.etcd.io/etcd/server/v3)
done
