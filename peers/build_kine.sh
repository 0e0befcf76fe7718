#!/usr/bin/env bash
# Build kine at the version that kine/go.mod pins. Its SQLite driver needs a C compiler.
# usage: build_kine.sh TARGET_DIRECTORY
set -euo pipefail
target=$(mkdir -p "$1" && cd "$1" && pwd)
cd "$(dirname "$0")/kine"
command -v go >/dev/null || { echo "Go is required to build kine. Install it from https://go.dev" >&2; exit 1; }

echo "Building kine"
# The tests need no fast SQLite, and optimizing it takes minutes.
CGO_ENABLED=1 CGO_CFLAGS="-O0" GOGC=400 go build -trimpath -o "$target/kine" github.com/k3s-io/kine
