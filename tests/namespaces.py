"""Run a module of the test suite in new namespaces."""

import os

from pyetcd.conformance.fault_injection.sandbox import namespaces

from tests.upstream_tools import ROOT


def enter(module, arguments, *, network):
    """Call ``reexec_in_namespaces`` for a module under ``tests``.

    That function does not import from the current directory.

    The clone is on PYTHONPATH only until the module has restarted, so that servers still run the code under test.
    """
    others = [path for path in os.environ.get("PYTHONPATH", "").split(os.pathsep) if path not in ("", str(ROOT))]
    os.environ["PYTHONPATH"] = os.pathsep.join([str(ROOT), *others])
    namespaces.reexec_in_namespaces(module, arguments, network=network)
    os.environ["PYTHONPATH"] = os.pathsep.join(others)
