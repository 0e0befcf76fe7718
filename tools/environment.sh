#!/bin/sh
# Create the virtual environment that `make` installs into, or check that the existing environment is usable.
# usage: environment.sh DIRECTORY [PYTHON]
set -eu
directory=$1

is_new_enough() { "$@" -c 'import sys; sys.exit(sys.version_info < (3, 11))' 2>/dev/null; }
fail() { echo "pyetcd requires Python 3.11 or newer, but $1" >&2; exit 1; }

# python3 is 3.9 on macOS and 3.10 on Ubuntu 22.04, even if a newer version is also installed.
first_new_enough() {
  for each in python3 python3.13 python3.12 python3.11 python3.14; do
    is_new_enough "$each" && echo "$each" && return
  done
}

create() {
  is_new_enough "$@" || fail "$* is older or missing. Install a newer Python, or pass its path, for example: make serve PYTHON=/usr/local/bin/python3.13"
  echo "Creating a virtual environment in $directory"
  "$@" -m venv --without-pip "$directory"
}

shift
[ $# != 0 ] || set -- "$(first_new_enough || echo python3)"
[ -e "$directory/pyvenv.cfg" ] || create "$@"
is_new_enough "$directory/bin/python" || fail "the Python in $directory is older or missing. Run 'make clean' to delete that environment"

# An environment that uv created may not have pip either.
[ -e "$directory/bin/pip" ] || "$directory/bin/python" -m ensurepip --default-pip >/dev/null 2>&1 || {
  echo "cannot install pip into $directory. On Debian and Ubuntu, install the python3-venv package" >&2
  exit 1
}
