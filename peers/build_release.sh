#!/usr/bin/env bash
# Build one version of a Go program from its module, with the dependencies that the module pins.
# usage: build_release.sh PACKAGE VERSION TARGET_FILE
set -euo pipefail
command -v go >/dev/null || { echo "Go is required to build $1. Install it from https://go.dev" >&2; exit 1; }
target=$(mkdir -p "$(dirname "$3")" && cd "$(dirname "$3")" && pwd)/$(basename "$3")

# `go install` rejects modules with replace directives, so the program is built as a dependency of an empty module.
module=$(mktemp -d)
trap 'rm -rf "$module"' EXIT
cd "$module"
echo "Building $1 $2"
printf 'module release\n\ngo 1.21\n' > go.mod
go get "$1@$2"
go build -trimpath -o "$target" "$1"
