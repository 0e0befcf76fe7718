#!/bin/sh
# Run the client and fixture tests on another Python version, which is installed from conda-forge into build/.
# Server processes come from .venv, because rocksdict does not support every version.
# usage: check_python_version.sh VERSION [PYTEST_ARGUMENT...]
set -eu
version=$1
shift
prefix=$PWD/build/python-$version
export PYTHONDONTWRITEBYTECODE='' PYETCD_UNDER_TEST="'$PWD/.venv/bin/pyetcd'"

[ -x "$prefix/bin/python" ] ||
  micromamba create --yes --quiet --prefix "$prefix" --override-channels --channel conda-forge "python=$version" pip
sh tools/install.sh "$prefix/bin/python" --editable '.[test]'
"$prefix/bin/pyetcd" version
"$prefix/bin/python" -m pytest -p no:cacheprovider -n 5 --dist worksteal --benchmark-disable -m 'not all' \
  --hypothesis-profile=brief tests/client tests/testing/test_*.py tests/cli/test_incomplete_installation.py "$@"
