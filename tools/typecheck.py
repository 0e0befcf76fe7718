"""Type-check the distribution: install the wheel into a separate directory and run mypy there.

In an editable install, mypy does not find packages such as backup/, and would silently skip them. The command therefore
checks the installed wheel. It then checks the scripts in tools/ in the source tree. Tests need no annotations.

usage: python -m tools.typecheck
"""

from __future__ import annotations

import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from tools.wheel import ROOT, build, run

# This directory is kept between runs, because mypy's cache in it makes later runs fast.
FOLDER = ROOT / "build" / "typecheck"


def install_wheel(site: Path) -> None:
    with tempfile.TemporaryDirectory() as scratch:
        wheel = build(Path(scratch))[1]
        shutil.rmtree(site, ignore_errors=True)
        pip = [sys.executable, "-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--no-deps"]
        run([*pip, "--target", str(site), str(wheel)])


def mypy(arguments: list[str], cwd: Path) -> int:
    settings = ["--config-file", str(ROOT / "pyproject.toml"), "--cache-dir", str(FOLDER / "cache")]
    return subprocess.run([sys.executable, "-m", "mypy", *settings, *arguments], cwd=cwd).returncode


def main() -> int:
    install_wheel(FOLDER / "site")
    shipped = mypy(["-p", "pyetcd"], cwd=FOLDER / "site")
    scripts = mypy(["--explicit-package-bases", "tools"], cwd=ROOT)
    return shipped or scripts


if __name__ == "__main__":
    sys.exit(main())
