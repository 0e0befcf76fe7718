#!/bin/sh
# Install packages into the environment of PYTHON, without bytecode and without building the Raft extension.
# The installer is pip, or the uv program that PYETCD_UV names. CI uses uv because it is faster.
# usage: install.sh PYTHON ARGUMENT...
set -eu
python=$1
shift
export PYETCD_ENGINE=without PYTHONWARNINGS=ignore  # setuptools warns about every editable installation.
[ -z "${PYETCD_UV:-}" ] || exec "$PYETCD_UV" pip install --quiet --python "$python" "$@"

set -- install --quiet --disable-pip-version-check --root-user-action=ignore --no-compile "$@"
[ ! -e "${python%/*}/pip" ] || exec "$python" -m pip "$@"
exec .venv/bin/python -m pip --python "$python" "$@"
