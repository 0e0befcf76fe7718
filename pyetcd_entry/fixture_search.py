"""Predicts from source code whether a test suite uses certain fixtures, before pytest has imported any of it."""

import ast
import os
import re
import sys
import warnings
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from copy import deepcopy
from dataclasses import dataclass, field
from fnmatch import fnmatch
from functools import cache
from glob import glob
from importlib.util import find_spec
from itertools import pairwise
from pathlib import Path
from types import ModuleType

import pytest

_OWN_PACKAGES = ("pyetcd", "pyetcd_entry", "pytest", "_pytest")
_WITHOUT_USER_FIXTURES = {*_OWN_PACKAGES, *sys.stdlib_module_names}
_REQUESTS_BY_NAME = ("usefixtures", "getfixturevalue", "lazy_fixture", "lf")


@dataclass
class _Usage:
    """What some source files do with fixtures.

    Attributes:
        fixtures: The names that each of their fixtures requests. A parameter of a test counts as a fixture.
        requests: The names that their tests and autouse fixtures request.
    """

    fixtures: dict[str, set[str]] = field(default_factory=dict)
    requests: set[str] = field(default_factory=set)

    def dependents(self, names: Collection[str]) -> set[str]:
        """Return ``names`` and the fixtures that need them, without the names that an unrelated fixture has taken."""
        found = {name for name in names if name not in self.fixtures or name in self.fixtures[name]}
        while more := {name for name, needed in self.fixtures.items() if needed & found} - found:
            found |= more
        return found

    def needs(self, names: Collection[str]) -> bool:
        return not self.requests.isdisjoint(self.dependents(names))


def suite_uses(
    config: pytest.Config, arguments: list[str], fixtures: Collection[str], enabled_by: Mapping[str, str] | None = None
) -> bool:
    """Return whether the suites of the selected tests request one of ``fixtures``, also through a plugin's fixture.

    A key of ``enabled_by`` is a fixture with a common name. It counts only if the suite defines the key's value.
    """
    files = dict.fromkeys(_suite_files(config, arguments))
    conftests = [file for file in files if os.path.basename(file) == "conftest.py"]
    usage = _Usage(requests=set(config.getini("usefixtures")))
    tests = config.getini("python_functions")
    importers = [(file, "*") for file in conftests]
    importers += (
        (file, name) for file in files for source in [_source(file)] for name in fixtures if name.encode() in source
    )
    _read_providers({*_plugin_files(config), *_imported_files(importers)}, usage, fixtures)
    for tree in _parse(files, {*fixtures, *usage.dependents(fixtures)}):
        _read(tree, usage, tests)
        usage.requests.update(*_read(tree, _Usage(), ()).fixtures.values())  # The suite's own fixtures have a purpose.
    if usage.needs(fixtures):
        return True
    if not usage.fixtures.keys().isdisjoint(fixtures):  # The suite's own fixture may not apply to all of its tests.
        others = _Usage({name: needed for name, needed in usage.fixtures.items() if name not in fixtures})
        if any(scope.needs(fixtures) for scope in _scopes(config, files, others.dependents(fixtures))):
            return True
    enabled = [name for name, needed in (enabled_by or {}).items() if needed in usage.fixtures]
    return bool(enabled) and suite_uses(config, arguments, [*fixtures, *enabled])


def _read_providers(files: Collection[str], usage: _Usage, fixtures: Collection[str]) -> _Usage:
    """Add those of ``files`` to ``usage`` that have to do with ``fixtures``."""
    searched = set[str]()
    while names := {*fixtures, *usage.dependents(fixtures)} - searched:  # A fixture can need one from another module.
        searched |= names
        for tree in _parse(files, names):
            _read(tree, usage, ())
    return usage


def _scopes(config: pytest.Config, files: Collection[str], names: Collection[str]) -> Iterator[_Usage]:
    """Yield the usage of each test function and class, with only those fixtures that pytest would offer to it."""
    tests, plugins = config.getini("python_functions"), list(_plugin_files(config))
    with_imports = cache(lambda conftest: [conftest, *_imported_files([(conftest, "*")])])

    @cache
    def inherited(conftests: tuple[str, ...]) -> _Usage:
        providers = {*plugins, *(file for each in conftests for file in with_imports(each))}
        return _read_providers(providers, _Usage(requests=set(config.getini("usefixtures"))), names)

    for file in files:
        if not any(Path(file).match(pattern) for pattern in config.getini("python_files")):
            continue
        above = inherited(tuple(each for path in Path(file).parents if (each := str(path / "conftest.py")) in files))
        tree = next(_parse([file], {*names, *above.dependents(names)}), None)
        if tree is None:
            yield above
            continue
        units = [node for node in tree.body if isinstance(node, ast.ClassDef) or _is_test(node, tests)]
        bases = {_name(base) for node in units for base in getattr(node, "bases", ())}
        module = _read_providers({*_imported_files((file, name) for name in {*names, *bases})}, deepcopy(above), names)
        for node in set(tree.body).difference(units):
            _read(node, module, tests)
        subclass = deepcopy(module)
        for node in units:
            if isinstance(node, ast.ClassDef) and node.name in bases:
                _read(node, subclass, ())
        for node in units:
            yield _read(node, deepcopy(subclass if getattr(node, "bases", ()) else module), tests)


def _suite_files(config: pytest.Config, arguments: list[str]) -> Iterator[str]:
    """Yield the files that belong with the selected tests, so that a narrower selection is just as safe."""
    excluded, root = config.getini("norecursedirs"), config.rootpath
    start = config.invocation_params.dir
    skipped = {os.path.abspath(start / each) for each in config.known_args_namespace.ignore or ()}
    for directory, is_selected in dict.fromkeys(
        (path, True) if os.path.isdir(path) else (path.parent, False) for path in _selected_paths(config, arguments)
    ):
        parents = [each for each in (directory, *directory.parents) if each not in root.parents]
        yield from (str(each / "conftest.py") for each in parents)
        suites = [
            each
            for each in parents
            if root in each.parents and (each.name.startswith("test") or os.path.exists(each / "conftest.py"))
        ]
        for top in (directory, *suites[-1:]):
            yield from _python_files(str(top), excluded, skipped, is_recursive=is_selected or top in suites)


def _selected_paths(config: pytest.Config, arguments: list[str]) -> list[Path]:
    options, start = config.known_args_namespace, config.invocation_params.dir
    unknown = config._parser.parse_known_and_unknown_args(arguments)[1]
    # An option that conftest.py defines is still unknown, so its value looks like a test path.
    values = {value for flag, value in pairwise(arguments) if flag in unknown and flag[:1] == "-" and "=" not in flag}
    names = [name.partition("::")[0] for name in options.file_or_dir if name not in values]
    paths = [path for name in names if os.path.exists(path := Path(os.path.abspath(start / name)))]
    if options.pyargs:
        modules = (file for name in names or config.getini("testpaths") for file in _module_files(name, start))
        paths += (file.parent if file.name == "__init__.py" else file for file in modules)
    if not paths and start == config.rootpath:
        paths = [
            start / path for each in config.getini("testpaths") for path in glob(each, root_dir=start, recursive=True)
        ]
    return paths or [start]


def _python_files(top: str, excluded: list[str], skipped: set[str], is_recursive: bool) -> Iterator[str]:
    for directory, children, names in os.walk(top):
        if directory in skipped or (directory != top and ("pyvenv.cfg" in names or "conda-meta" in children)):
            children.clear()
            continue
        yield from (os.path.join(directory, name) for name in names if name.endswith(".py"))
        if not is_recursive:
            return
        skipped.add(directory)
        children[:] = [
            name
            for name in children
            if not any(
                fnmatch(os.path.join(directory, name), f"*/{each}") if "/" in each else fnmatch(name, each)
                for each in ("__pycache__", *excluded)
            )
        ]


def _plugin_files(config: pytest.Config) -> Iterator[str]:
    """Yield the files of the loaded plugins, and of the fixtures that they import."""
    for plugin in config.pluginmanager.get_plugins():
        if isinstance(plugin, ModuleType) and plugin.__name__.partition(".")[0] not in _OWN_PACKAGES:
            imported = (each for each in vars(plugin).values() if type(each).__module__ == "_pytest.fixtures")
            for name in {plugin.__name__, *(each.__module__ for each in imported)}:
                if name.partition(".")[0] not in _OWN_PACKAGES:
                    yield getattr(sys.modules.get(name), "__file__", None) or ""


def _imported_files(importers: Iterable[tuple[str, str]]) -> Iterator[str]:
    """Yield the modules from which each file can get the named fixture, or any for "*", also through other modules."""
    pending = [(Path(file), name) for file, name in importers]
    seen = set(pending)
    imports = cache(lambda file: list(_imports(file)))
    sources = cache(_source)
    while pending:
        file, wanted = pending.pop()
        # A file that defines the name is not parsed, because a library's module can have megabytes.
        if wanted != "*" and re.search(rf"\n(?:async def|def|class) {wanted}\b".encode(), sources(file)):
            continue
        for module, directory, name, bound in imports(file):
            if wanted in ("*", bound) or name == "*":
                found = {(each, wanted if name == "*" else name) for each in _module_files(module, directory)} - seen
                seen |= found
                pending += found
                yield from (str(each) for each, _ in found)


def _imports(file: Path) -> Iterator[tuple[str, Path, str, str]]:
    """Yield the module, the directory for a relative import, the imported name, and the name that it gets."""
    for node in (node for tree in _parse([str(file)], ["import", "pytest_plugins"]) for node in _statements(tree)):
        found = []
        match node:
            case ast.ImportFrom(module=module, level=level, names=names):
                directory = Path(os.path.normpath(file.parent.joinpath(*[".."] * (level - 1))))
                found = [(module or "__init__", directory, each.name, each.asname or each.name) for each in names]
            case ast.Assign(targets=[ast.Name("pytest_plugins")]) | ast.AnnAssign(ast.Name("pytest_plugins")):
                found = [(module, file.parent, "*", "*") for module in _strings(node)]
        is_relative = getattr(node, "level", 0) > 0
        yield from (each for each in found if is_relative or each[0].partition(".")[0] not in _WITHOUT_USER_FIXTURES)


def _statements(block: ast.Module | ast.Try) -> Iterator[ast.stmt]:
    for node in block.body:
        yield from _statements(node) if isinstance(node, ast.Try) else [node]


def _module_files(name: str, directory: Path) -> Iterator[Path]:
    """Find a module without importing its packages."""
    top, *rest = name.split(".")
    bases = [directory / top, directory.parent / top]
    with suppress(ImportError, ValueError):
        if spec := find_spec(top):
            bases += map(Path, spec.submodule_search_locations or [(spec.origin or "").removesuffix(".py")])
    for path in (base.joinpath(*rest) for base in bases):
        yield from filter(os.path.isfile, (Path(f"{path}.py"), path / "__init__.py"))


def _source(name: str | Path) -> bytes:
    with suppress(OSError):
        if os.path.isfile(name):
            with open(name, "rb") as file:
                return file.read()
    return b""


def _parse(files: Iterable[str], words: Collection[str]) -> Iterator[ast.Module]:
    """Parse the files that contain one of ``words``. pytest itself reports a file that it cannot import."""
    encoded = [word.encode() for word in words]
    for source in map(_source, files):
        if not any(word in source for word in encoded):
            continue
        try:
            with warnings.catch_warnings(action="ignore"):
                tree = ast.parse(source)
        except (SyntaxError, ValueError, RecursionError):
            continue
        yield tree


def _read(tree: ast.AST, usage: _Usage, tests: Collection[str]) -> _Usage:
    """Add code to ``usage``. ``tests`` has the prefixes or patterns of test functions, and is empty for a plugin."""
    for node in ast.walk(tree):
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            if decorator := next((each for each in node.decorator_list if _name(each).endswith("fixture")), None):
                options = {each.arg: each.value for each in getattr(decorator, "keywords", ())}
                name = next(_strings(options["name"]), "") if "name" in options else node.name
                usage.fixtures.setdefault(name, set()).update(_parameters(node), _requests_by_name(node))
                if getattr(options.get("autouse"), "value", False):
                    usage.requests.add(name)
            elif _is_test(node, tests):
                usage.requests.update(_parameters(node))
        elif isinstance(node, ast.Call) and _name(node) == "parametrize" and node.args:
            is_direct = not any(each.arg == "indirect" for each in node.keywords)
            for name in re.findall(r"\w+", " ".join(_strings(node.args[0]))) if is_direct else ():
                usage.fixtures.setdefault(name, set())
    if tests:
        usage.requests.update(_requests_by_name(tree))
    return usage


def _is_test(node: ast.AST, tests: Collection[str]) -> bool:
    return (
        isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)
        and any(node.name.startswith(each) or fnmatch(node.name, each) for each in tests)
        and not any(_name(each).endswith("fixture") for each in node.decorator_list)
    )


def _parameters(function: ast.FunctionDef | ast.AsyncFunctionDef) -> list[str]:
    """Return the parameters that pytest fills, which are those without a default that ``mock.patch`` does not fill."""
    given = function.args
    positional = [each for each in given.args[: len(given.args) - len(given.defaults)] if each.arg != "self"]
    keywords = [each for each, default in zip(given.kwonlyargs, given.kw_defaults, strict=True) if default is None]
    return [each.arg for each in (*positional[sum(map(_passes_mock, function.decorator_list)) :], *keywords)]


def _passes_mock(decorator: ast.expr) -> bool:
    match decorator:
        case ast.Call(args=arguments, keywords=options) if all(each.arg != "new" for each in options):
            return (_name(decorator), len(arguments)) in (("patch", 1), ("object", 2))
    return False


def _requests_by_name(code: ast.AST) -> Iterator[str]:
    for node in ast.walk(code):
        if isinstance(node, ast.Call) and _name(node) in _REQUESTS_BY_NAME:
            is_literal = all(isinstance(each, ast.Constant) for each in node.args)
            yield from _strings(node if is_literal else code)  # A variable can hold any string that is nearby.


def _name(node: ast.expr) -> str:
    """Return the last part of a dotted name, or of the function that is called."""
    node = node.func if isinstance(node, ast.Call) else node
    return node.attr if isinstance(node, ast.Attribute) else getattr(node, "id", "")


def _strings(node: ast.AST) -> Iterator[str]:
    return (each.value for each in ast.walk(node) if isinstance(each, ast.Constant) and isinstance(each.value, str))
