#!/usr/bin/env bash
# Build one release of a Go program from its module, with the dependencies which that release names.
# usage: build_release.sh PACKAGE VERSION TARGET_FILE
set -euo pipefail
command -v go >/dev/null || { echo "building $1 needs Go (https://go.dev)" >&2; exit 1; }
target=$(mkdir -p "$(dirname "$3")" && cd "$(dirname "$3")" && pwd)/$(basename "$3")

# `go install` refuses modules with replace lines, so the release becomes the dependency of an empty module.
module=$(mktemp -d)
trap 'rm -rf "$module"' EXIT
cd "$module"
echo "building $1 $2"
printf 'module release\n\ngo 1.21\n' > go.mod
go get "$1@$2"
go build -trimpath -o "$target" "$1"
