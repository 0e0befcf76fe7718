"""pyetcd: an etcd-compatible key-value store written in Python."""

import os


def _explain_conflict(name: str) -> None:
    from pyetcd_entry import CONFLICT

    # `from pyetcd import Class` discards the text of an AttributeError, but importing a submodule requires that type.
    error = ImportError if name[:1].isupper() else AttributeError
    raise error(f"module 'pyetcd' has no attribute {name!r}: {CONFLICT}")


# client.py belongs to another distribution, whose __init__.py this file has replaced.
if os.path.exists(os.path.join(os.path.dirname(__file__), "client.py")):
    globals()["__getattr__"] = _explain_conflict  # A plain definition would make type checkers accept every name.
