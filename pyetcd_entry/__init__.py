"""The entry points of the distribution.

They are outside the ``pyetcd`` package, because another distribution can overwrite ``pyetcd/__init__.py``. After that,
no module in the package can be imported (docs/getting-started/installation.md#package-name-conflicts).
"""

import os
import sys

CONFLICT = (
    "pyetcd-server shares this environment with another distribution that installs a package named pyetcd "
    "(etcd-sdk-python or pyetcd), and their files conflict. Run `pip uninstall pyetcd-server etcd-sdk-python pyetcd`, "
    "and then install only one of them. To use the pyetcd command as well, run `uv tool install .` or "
    "`pipx install .` in a clone of pyetcd"
)


def is_package_overwritten() -> bool:
    """Return whether the files of another distribution prevent the import of pyetcd-server's modules."""
    from importlib.util import find_spec

    spec = find_spec("pyetcd")
    directory = os.path.dirname(spec.origin) if spec and spec.origin else ""
    if not directory or not os.path.exists(os.path.join(directory, "client.py")):  # Both other projects have this file.
        return False
    try:
        return find_spec("pyetcd.pytest_plugin") is None
    except Exception:  # The search runs the other project's __init__.py.
        return True


def main() -> int:
    """Run the ``pyetcd`` command."""
    if is_package_overwritten():
        sys.exit(f"pyetcd: {CONFLICT}")
    from pyetcd.cli.main import main as run

    return run()
