"""The modules that setup.py compiles avoid constructs that mypyc accepts but that misbehave at run time."""

from __future__ import annotations

import ast
import inspect
import re
import runpy
from collections.abc import Iterator
from importlib import import_module
from pathlib import Path
from typing import Any

import pytest
import setuptools

ROOT = Path(__file__).resolve().parents[2]
EAGER_CONSUMERS = {"all", "any", "bytes", "frozenset", "join", "max", "min", "next", "sorted", "sum", "tuple", "update"}
"""Functions that consume a generator expression immediately, so that a list has the same effect."""


@pytest.fixture
def compiled(monkeypatch: pytest.MonkeyPatch) -> set[str]:
    """Return the names of the modules that setup.py compiles."""
    monkeypatch.setattr(setuptools, "setup", lambda **_: None)
    monkeypatch.setenv("PYETCD_ENGINE", "without")
    monkeypatch.chdir(ROOT)
    plan = runpy.run_path("setup.py")
    parts = [part for parts in plan["COMPILED"].values() for part in parts]
    return {_name(Path(path)) for part in parts for path in plan["modules"](part)}


def _name(path: Path) -> str:
    return ".".join(path.with_suffix("").parts)


def _classes(module: str) -> Iterator[type[Any]]:
    for found in vars(import_module(module)).values():
        if inspect.isclass(found) and found.__module__ == module:
            yield found


def test_list_of_modules_to_compile_includes_the_mvcc_store_and_the_http2_connection(compiled: set[str]) -> None:
    assert {"pyetcd.state.mvcc.store", "pyetcd.transport.http2.connection", "pyetcd.version"} <= compiled


def test_no_plain_python_class_inherits_from_a_class_compiled_by_mypyc(compiled: set[str]) -> None:
    """Such a class cannot be created. Add its module to the compiled modules."""
    modules = [_name(path.relative_to(ROOT)) for path in (ROOT / "pyetcd").rglob("*.py")]
    wrong = [
        f"{found.__module__}.{found.__name__} extends {base.__module__}.{base.__name__}"
        for module in modules
        if module not in compiled and not module.endswith(("__init__", "__main__", "_pb2"))
        for found in _classes(module)
        for base in found.__mro__[1:]
        if base.__module__ in compiled and not getattr(base, "_is_protocol", False)
    ]
    assert wrong == []


def test_compiled_functions_do_not_reuse_an_exception_variable_for_another_exception_type(compiled: set[str]) -> None:
    """The variable keeps its first type, so the second exception causes a TypeError."""
    wrong = []
    for module, function in _functions(compiled):
        types: dict[str | None, set[str]] = {}
        for node in ast.walk(function):
            if isinstance(node, ast.ExceptHandler) and node.name and node.type:
                types.setdefault(node.name, set()).add(ast.unparse(node.type))
        wrong += [f"{module}.{function.name}: {name}" for name, found in types.items() if len(found) > 1]
    assert wrong == []


def test_generators_compiled_by_mypyc_do_not_yield_inside_cleanup_blocks(compiled: set[str]) -> None:
    """A cleanup block is a ``with`` statement or a ``try`` statement that has a ``finally`` clause.

    An abandoned compiled generator never runs its ``finally``. An ActiveRead closes when freed, so it is exempt.
    """
    wrong = [
        f"{module}.{function.name}"
        for module, function in _functions(compiled)
        for node in ast.walk(function)
        if isinstance(node, ast.With) or (isinstance(node, ast.Try) and node.finalbody)
        if any(isinstance(inner, (ast.Yield, ast.YieldFrom)) for inner in ast.walk(node))
        if not isinstance(node, ast.With) or ast.unparse(node.items[0]) != "index.readers.register()"
    ]
    assert wrong == []


def test_compiled_modules_do_not_rely_on_lazy_evaluation_of_generator_expressions(compiled: set[str]) -> None:
    """mypyc turns a generator expression into a list, so incremental work runs in one event loop iteration.

    This can stall a leader that sends a million keys for six seconds. Use ``yield``, map() or filter() instead.
    """
    wrong = []
    for module in sorted(compiled):
        for node in ast.walk(_parse(module)):
            is_eager = isinstance(node, ast.Starred) or (
                isinstance(node, ast.Call) and _function_name(node) in EAGER_CONSUMERS
            )
            if not is_eager and any(isinstance(child, ast.GeneratorExp) for child in ast.iter_child_nodes(node)):
                wrong.append(f"{module}: {ast.unparse(node)}")
    assert wrong == []


def test_constants_in_compiled_modules_are_annotated_with_typing_final(compiled: set[str]) -> None:
    """Other module-level names need a dictionary lookup on each use: 86 lookups per put, or a tenth of its time.

    Type aliases such as ``Done = Callable[…]`` are exempt because the running server does not use them.
    """
    wrong = []
    for module in sorted(compiled):
        for node in _parse(module).body:
            if isinstance(node, ast.AnnAssign):
                is_final = node.value is None or ast.unparse(node.annotation).startswith("Final")
                wrong += [] if is_final else [f"{module}.{ast.unparse(node.target)}"]
            elif isinstance(node, ast.Assign):
                names = map(ast.unparse, node.targets)
                wrong += [f"{module}.{name}" for name in names if not re.match("_?[A-Z]+[a-z]|[A-Z]$|__", name)]
    assert wrong == []


def _function_name(call: ast.Call) -> str:
    return call.func.attr if isinstance(call.func, ast.Attribute) else ast.unparse(call.func)


def _parse(module: str) -> ast.Module:
    return ast.parse(Path(ROOT, *module.split(".")).with_suffix(".py").read_text())


def _functions(modules: set[str]) -> Iterator[tuple[str, ast.FunctionDef]]:
    for module in sorted(modules):
        yield from ((module, node) for node in ast.walk(_parse(module)) if isinstance(node, ast.FunctionDef))
