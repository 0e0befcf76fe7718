#!/bin/sh
# Create the virtual environment that `make` installs into, or check that the existing environment is usable.
# If PYTHON is not the interpreter of the existing environment, the environment is created again.
# Without PYTHON, the environment gets a Python that the server supports, which is downloaded if necessary.
# usage: environment.sh DIRECTORY [PYTHON]
set -eu
directory=$1
shift

is_new_enough() { "$@" -c 'import sys; sys.exit(sys.version_info < (3, 14))' 2>/dev/null; }
supports_rocksdb() { "$@" -c 'import sys; sys.exit(sys.version_info[:2] != (3, 14))' 2>/dev/null; }
# A downloaded Python is deleted together with its own environment, so no other environment may use it.
is_borrowed() { "$@" -c 'import sys; sys.exit(not sys.base_prefix.endswith("/conda-python"))' 2>/dev/null; }
runs_downloader() { "$@" -c 'import sys; sys.exit(sys.version_info < (3, 8))' 2>/dev/null; }
identity() { "$@" -c 'import os, sys; print(sys.version, os.path.realpath(sys.base_prefix))' 2>/dev/null; }
fail() { echo "pyetcd requires Python 3.14 or newer, but $1" >&2; exit 1; }

# python3 can be too old, or too new for rocksdict, even if a suitable version is also installed.
installed_python() {
  case ${PYTHON:-} in *" "*) # This can be a command with arguments, such as "pyenv exec python".
    each=$($PYTHON -c 'import sys; print(sys.executable)' 2>/dev/null) && PYTHON=$each ;;
  esac
  for each in "${PYTHON:-python3}" python3 python3.14 python; do
    supports_rocksdb "$each" && ! is_borrowed "$each" && echo "$each" && return
  done
  each=$(uv python find --system '>=3.14,<3.15' 2>/dev/null) && ! is_borrowed "$each" && echo "$each"
}

# Sets $python. A downloaded Python is stored in the environment, so that deleting the environment removes it.
find_or_download_python() {
  python=$(installed_python) && return
  python=$directory/conda-python/bin/python3
  for each in python3 python python3.15; do
    if runs_downloader "$each"; then
      "$each" "${0%environment.sh}download_python.py" "$directory/conda-python"
      return
    fi
  done
  fail "python3 is missing, or too old to download a newer version. Install Python 3.14, or pass its path, for example: make serve PYTHON=/usr/local/bin/python3.14"
}

require() {
  is_new_enough "$@" || fail "$* is older or missing. Install a newer Python, or pass its path, for example: make serve PYTHON=/usr/local/bin/python3.14"
}

selected=$directory/.python-was-selected
if [ $# != 0 ]; then
  require "$@"
  if [ ! -e "$directory/pyvenv.cfg" ]; then
    echo "Creating a virtual environment in $directory"
    "$@" -m venv --without-pip "$directory"
  elif [ "$(identity "$@")" != "$(identity "$directory/bin/python")" ]; then
    echo "Replacing the virtual environment in $directory, because it does not use $*"
    "$@" -m venv --clear --without-pip "$directory"
  fi
  : >"$selected"
elif [ ! -e "$directory/pyvenv.cfg" ]; then
  find_or_download_python
  echo "Creating a virtual environment in $directory"
  "$python" -m venv --without-pip "$directory"
elif [ ! -e "$selected" ] && runs_downloader "$directory/bin/python" && ! supports_rocksdb "$directory/bin/python"; then
  find_or_download_python
  echo "Switching the virtual environment in $directory to $python, because the server needs Python 3.14"
  # Each Python version has its own directory of packages, so the user's packages are not deleted.
  rm -f "$directory"/bin/python "$directory"/bin/python3 "$directory"/bin/python3.* "$directory"/bin/pip
  "$python" -m venv --without-pip "$directory"
fi
is_new_enough "$directory/bin/python" || fail "the Python in $directory is older or missing. Delete that directory, and try again. 'make clean' deletes .venv"

# An environment that uv created may not have pip either.
[ -e "$directory/bin/pip" ] || "$directory/bin/python" -m ensurepip --default-pip >/dev/null 2>&1 || {
  echo "cannot install pip into $directory. On Debian and Ubuntu, install the python3-venv package" >&2
  exit 1
}
