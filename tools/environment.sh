#!/bin/sh
# Create the virtual environment that `make` installs into, or check that the existing environment is usable.
# If PYTHON is not the interpreter of the existing environment, the environment is created again.
# usage: environment.sh DIRECTORY [PYTHON]
set -eu
directory=$1
shift

is_new_enough() { "$@" -c 'import sys; sys.exit(sys.version_info < (3, 11))' 2>/dev/null; }
supports_rocksdb() { "$@" -c 'import sys; sys.exit(not (3, 11) <= sys.version_info[:2] <= (3, 14))' 2>/dev/null; }
identity() { "$@" -c 'import os, sys; print(sys.version, os.path.realpath(sys.base_prefix))' 2>/dev/null; }
fail() { echo "pyetcd requires Python 3.11 or newer, but $1" >&2; exit 1; }

# python3 can be too old, or too new for rocksdict, even if a suitable version is also installed.
best_python() {
  for each in python3 python3.13 python3.12 python3.11 python3.14; do
    supports_rocksdb "$each" && echo "$each" && return
  done
  uv python find --system '>=3.11,<3.15' 2>/dev/null && return
  if is_new_enough python3.15; then echo python3.15; else echo python3; fi
}

require() {
  is_new_enough "$@" || fail "$* is older or missing. Install a newer Python, or pass its path, for example: make serve PYTHON=/usr/local/bin/python3.13"
}

if [ ! -e "$directory/pyvenv.cfg" ]; then
  [ $# != 0 ] || set -- "$(best_python)"
  require "$@"
  echo "Creating a virtual environment in $directory"
  "$@" -m venv --without-pip "$directory"
elif [ $# != 0 ]; then
  require "$@"
  if [ "$(identity "$@")" != "$(identity "$directory/bin/python")" ]; then
    echo "Replacing the virtual environment in $directory, because it does not use $*"
    "$@" -m venv --clear --without-pip "$directory"
  fi
fi
is_new_enough "$directory/bin/python" || fail "the Python in $directory is older or missing. Run 'make clean' to delete that environment"

# An environment that uv created may not have pip either.
[ -e "$directory/bin/pip" ] || "$directory/bin/python" -m ensurepip --default-pip >/dev/null 2>&1 || {
  echo "cannot install pip into $directory. On Debian and Ubuntu, install the python3-venv package" >&2
  exit 1
}
