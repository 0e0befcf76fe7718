"""No child process of an installed pyetcd imports modules from the current directory."""

import re
import subprocess

from pyetcd.launch.etcd_process import PYETCD
from tests.upstream_tools import ROOT

PACKAGES = ("pyetcd", "backup", "migrate", "conformance", "compat")
UNSAFE_COMMAND = re.compile(r"""(sys\.executable|python\d*\}?"\)?|python),\s*"-[a-zA-OQ-Z]*[mc]\"""")


def test_python_child_processes_do_not_import_from_the_current_directory():
    """Every Python command in the source must have the -P option."""
    paths = [path for package in PACKAGES for end in ("*.py", "*.toml") for path in (ROOT / package).rglob(end)]
    unsafe = [str(path) for path in paths if UNSAFE_COMMAND.search(path.read_text(encoding="utf-8"))]
    assert not unsafe, "these files start Python without -P. Pass -P, or use python_module()."


def test_source_code_check_reports_python_commands_that_lack_the_safe_path_option():
    assert UNSAFE_COMMAND.search('[sys.executable, "-m", "venv"]')
    assert UNSAFE_COMMAND.search('["{python}", "-uc", "pass"]')
    assert not UNSAFE_COMMAND.search('["{python}", "-P", "-m", "venv"]')


def test_child_process_ignores_modules_in_current_directory(tmp_path):
    (tmp_path / "pyetcd").mkdir()
    (tmp_path / "pyetcd" / "__init__.py").write_text("raise SystemExit('imported from the current directory')")
    # The explicit umask keeps this an ordinary start; see tests/fast_start.py.
    done = subprocess.run([*PYETCD, "--version"], cwd=tmp_path, capture_output=True, text=True, umask=0o022)
    assert (done.returncode, done.stderr) == (0, "")
