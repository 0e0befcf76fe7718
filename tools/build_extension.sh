#!/bin/sh
# Build the Raft extension into the source tree. This needs no Python environment, so it can run while pip installs one.
# Wheels are built with setuptools-rust instead (setup.py).
set -eu
target=${CARGO_TARGET_DIR:-raftcore/target}
extension=pyetcd/consensus/raft/raftcore.abi3.so

library=libraftcore.so
if [ "$(uname)" = Darwin ]; then
  library=libraftcore.dylib
  set -- -C link-arg=-undefined -C link-arg=dynamic_lookup  # The interpreter provides Python's symbols at run time.
fi
PYO3_NO_PYTHON=1 cargo rustc --quiet --release --locked --lib --manifest-path raftcore/Cargo.toml --target-dir "$target" -- "$@"

# Replace the file instead of overwriting it, because a running server may have it mapped.
rm -f "$extension"
cp "$target/release/$library" "$extension"
