#!/bin/sh
# Make the environment that `make` installs into, or see that the one which is there will do.
# usage: environment.sh FOLDER [PYTHON]
set -eu
folder=$1

is_new_enough() { "$@" -c 'import sys; sys.exit(sys.version_info < (3, 11))' 2>/dev/null; }
refuse() { echo "pyetcd needs Python 3.11 or newer, and $1" >&2; exit 1; }

# python3 is 3.9 on macOS and 3.10 on Ubuntu 22.04, also where a newer one is installed beside it.
first_new_enough() {
  for each in python3 python3.13 python3.12 python3.11 python3.14; do
    is_new_enough "$each" && echo "$each" && return
  done
}

create() {
  is_new_enough "$@" || refuse "$* is older or missing: install one, or name it, as in make serve PYTHON=/usr/local/bin/python3.13"
  echo "making an environment in $folder"
  "$@" -m venv --without-pip "$folder"
}

shift
[ $# != 0 ] || set -- "$(first_new_enough || echo python3)"
[ -e "$folder/pyvenv.cfg" ] || create "$@"
is_new_enough "$folder/bin/python" || refuse "that of $folder is older or missing: make clean removes that environment"

# uv makes environments without pip, too.
[ -e "$folder/bin/pip" ] || "$folder/bin/python" -m ensurepip --default-pip >/dev/null 2>&1 || {
  echo "this Python cannot put pip into $folder: on Debian and Ubuntu install the package python3-venv" >&2
  exit 1
}
