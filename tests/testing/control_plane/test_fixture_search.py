"""Which runs hide the user's cluster before pytest imports the first file."""

import sys
from types import ModuleType

import pytest
from _pytest.config import get_config

from pyetcd.pytest_plugin import ClusterIsolation

TEST = "def test_a(control_plane): ..."
FIXTURE = "import pytest\n@pytest.fixture\ndef kube(control_plane_session): ..."
AUTOUSE = FIXTURE.replace("fixture", "fixture(autouse=True)")
INDIRECT = "def test_a(kube): ..."
OWN = "import pytest\n@pytest.fixture\ndef control_plane(): ..."
OWN_IN_CLASS = "class Base:\n @fixture\n def control_plane(self): ..."
SUBCLASS = "class TestA(Base):\n def test_a(self, control_plane): ..."
PARAMETER = "@mark.parametrize('control_plane', [True])\ndef test_own(control_plane): ..."


@pytest.fixture
def is_hidden(tmp_path, monkeypatch):
    def parse(files, line="", plugin=None):
        for name, text in {"pytest.ini": "", **files}.items():
            (path := tmp_path / "project" / name).parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text)
        monkeypatch.chdir(tmp_path / "project")
        monkeypatch.syspath_prepend(tmp_path / "site")
        arguments = ["-p", "pyetcd.pytest_plugin", "-s", "--assert=plain", "--noconftest", *line.split()]
        config = get_config(arguments)
        if plugin:
            (tmp_path / "plugin.py").write_text(plugin)
            monkeypatch.setitem(sys.modules, "plugin", module := ModuleType("plugin"))
            module.__file__ = str(tmp_path / "plugin.py")
            config.pluginmanager.register(module)
        try:
            config.parse(arguments)
        except pytest.UsageError:
            assert "--own-option" in line
        finally:
            config._ensure_unconfigure()
        return bool(applied)

    applied = []
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    monkeypatch.delenv("PYTEST_ADDOPTS", raising=False)
    monkeypatch.setattr(ClusterIsolation, "apply", lambda _, config: applied.append(config))
    return parse


@pytest.mark.parametrize(
    "source",
    [
        TEST,
        "class TestA:\n async def test_a(self, *, control_plane_module): ...",
        "pytestmark = pytest.mark.usefixtures('control_plane')",
        "@fixture\ndef control_plane_options(): ...\ndef test_a(nodes): ...",
        "def test_a(request): request.getfixturevalue('control_plane')",
        "@mark.parametrize('name', ['control_plane'])\ndef test_a(request, name): request.getfixturevalue(name)",
        "@fixture\ndef control_plane(control_plane): ...",
        FIXTURE,
        f"from pyetcd.pytest_plugin import control_plane\n{TEST}",
        f"@mock.patch('os.getlogin', 'me')\n@patch('os.sep', new='/')\n{TEST}",
        "class TestA:\n @mock.patch('os.getlogin')\n def test_a(self, login, control_plane): ...",
    ],
)
def test_each_way_to_request_the_fixture_hides_the_cluster(is_hidden, source):
    assert is_hidden({"a/test_a.py": source})


@pytest.mark.parametrize(
    "files",
    [
        {"test_a.py": "# control_plane\ndef test_a(etcd): control_plane = 'control_plane'"},
        {"test_a.py": "@given(nodes=integers())\ndef test_a(nodes): ..."},
        {"test_a.py": "def join(control_plane): ...\ndef test_a(control_plane=1): ..."},
        {"test_a.py": f"@mark.parametrize('size, control_plane', [])\n{TEST}"},
        {"test_a.py": f"{TEST} invalid"},
        {"test_a.py": f"@mock.patch('os.getlogin')\n{TEST}"},
        {"test_a.py": "class TestA:\n @patch.object(os, 'getlogin')\n def test_a(self, control_plane): ..."},
        {"test_a.py": TEST, "conftest.py": OWN},
        {"test_a.py": f"from own import control_plane\n{TEST}", "../site/own.py": OWN},
        {"test_a.py": TEST, "conftest.py": "try: from own import *\nexcept ImportError: ...", "../site/own.py": OWN},
        {"env/pyvenv.cfg": "", "env/lib/test_a.py": TEST, "node_modules/test_a.py": TEST, ".tox/test_a.py": TEST},
        {"pytest.ini": "[pytest]\ntestpaths = tests", "tests/test_a.py": "", "examples/test_a.py": TEST},
        {"pytest.ini": "[pytest]\ncontrol_plane_isolation = false", "test_a.py": TEST},
    ],
)
def test_project_that_does_not_use_the_fixture_or_opts_out_keeps_its_cluster(is_hidden, files):
    assert not is_hidden(files)


@pytest.mark.parametrize(
    "files",
    [
        {"a/test_own.py": f"{OWN}\n{TEST}"},
        {"a/test_own.py": f"from own import control_plane\n{TEST}", "a/own.py": OWN},
        {"a/test_own.py": f"from own import *\n{TEST}", "../site/own.py": OWN},
        {"a/test_own.py": PARAMETER},
        {"a/test_own.py": f"pytestmark = mark.parametrize('control_plane', [True])\n{TEST}"},
        {"a/test_own.py": f"{OWN_IN_CLASS}\n{SUBCLASS}"},
        {"a/test_own.py": f"from own import Base\n{SUBCLASS}", "a/own.py": OWN_IN_CLASS},
        {"a/conftest.py": OWN, "a/deeper/test_own.py": TEST},
        {"conftest.py": "@fixture\ndef kube(control_plane): ...", "a/test_own.py": f"{OWN}\n{INDIRECT}"},
    ],
)
def test_own_fixture_with_the_same_name_keeps_the_cluster_until_a_test_outside_its_scope_uses_the_name(
    is_hidden, files
):
    assert not is_hidden({**files, "b/test_other.py": "def test_a(): ..."})
    assert is_hidden({"b/test_other.py": INDIRECT if "conftest.py" in files else TEST})


@pytest.mark.parametrize("own", [PARAMETER, f"{OWN_IN_CLASS}\n{SUBCLASS}"])
def test_own_fixture_of_another_test_in_the_same_file_does_not_expose_the_cluster(is_hidden, own):
    assert is_hidden({"test_a.py": f"{own}\n{TEST}"})


@pytest.mark.parametrize("setting", ["control_plane_isolation = true", "usefixtures = control_plane"])
def test_configuration_alone_hides_the_cluster(is_hidden, setting):
    assert is_hidden({"pytest.ini": f"[pytest]\n{setting}"})


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("-k other", True),
        ("tests/unit/test_b.py::test_b", True),
        ("tests/unit", True),
        ("--own-option e2e", True),
        ("--pyargs tests.unit.test_b", True),
        ("e2e", False),
        ("--ignore=tests", False),
        ("test_b.py", False),
    ],
)
def test_selection_hides_the_cluster_if_its_suite_uses_the_fixture(is_hidden, line, expected):
    others = dict.fromkeys(["tests/unit/test_b.py", "e2e/test_b.py", "test_b.py"], "")
    assert is_hidden({"tests/operator/test_a.py": TEST, **others}, line) == expected


@pytest.mark.parametrize(
    ("plugin", "test", "expected"),
    [(FIXTURE, INDIRECT, True), (AUTOUSE, "", True), (FIXTURE, "def test_a(): ...", False), (OWN, TEST, False)],
)
def test_installed_plugin_hides_the_cluster_only_if_its_fixture_is_used(is_hidden, plugin, test, expected):
    assert is_hidden({"test_a.py": test}, plugin=plugin) == expected


@pytest.mark.parametrize("conftest", ["pytest_plugins = ['shared_fixtures.a']", "from shared_fixtures.a import *"])
def test_fixture_that_conftest_loads_is_found_without_an_import(is_hidden, conftest):
    package = {"../site/shared_fixtures/__init__.py": "raise SystemExit", "../site/shared_fixtures/a.py": FIXTURE}
    assert is_hidden({"conftest.py": conftest, "test_a.py": INDIRECT, **package})


@pytest.mark.parametrize(
    "conftest", ["from support import *", "from support import {}", "pytest_plugins = ['support']"]
)
@pytest.mark.parametrize("export", ["from .inner import *", "from support.inner import {}"])
@pytest.mark.parametrize(("name", "source", "expected"), [("kube", FIXTURE, True), ("control_plane", OWN, False)])
def test_fixture_that_packages_export_counts_like_a_direct_import(is_hidden, conftest, export, name, source, expected):
    files = {
        "support/__init__.py": export.format(name),
        "support/inner/__init__.py": "from .. import *\nfrom .types import *",
        "support/inner/types.py": source,
        "tests/conftest.py": conftest.format(name),
        "tests/test_a.py": f"def test_a({name}): ...",
    }
    assert is_hidden(files, "tests") == expected


def test_fixture_that_needs_the_control_plane_through_another_module_hides_the_cluster(is_hidden):
    files = {"base.py": FIXTURE, "top.py": "@fixture\ndef app(kube): ...", "tests/test_a.py": "def test_a(app): ..."}
    assert is_hidden({**files, "tests/conftest.py": "pytest_plugins = ['top', 'base']"}, "tests")
