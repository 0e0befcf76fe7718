"""Find a usable Rust toolchain, or download one into a temporary directory."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path

from pyetcd.launch.conda_download import StepError, download_package, system_ca_file

OLDEST_RUST = "1.96"
"""The rust-version of raftcore/Cargo.toml. The Makefile has the same limit."""


def has_usable_rust(scratch: Path) -> bool:
    """Return whether the user's cargo is new enough, and can link a program with the user's own settings."""
    version = re.match(r"cargo (\d+)\.(\d+)", _output("cargo", "--version") or "")
    if not version or tuple(map(int, version.groups())) < tuple(map(int, OLDEST_RUST.split("."))):
        return False
    (project := scratch / "probe").joinpath("src").mkdir(parents=True)
    (project / "Cargo.toml").write_text('[package]\nname = "probe"\nedition = "2021"\n[workspace]\n')
    (project / "src" / "main.rs").write_text("fn main() {}\n")
    options = "--offline", f"--manifest-path={project / 'Cargo.toml'}", f"--target-dir={project / 'target'}"
    return _output("cargo", "build", *options) is not None


def download_rust(scratch: Path, channel: str, run: Callable[..., None]) -> dict[str, str]:
    """Install Rust and a linker into ``scratch``, and return the environment variables that make cargo use them."""
    programs = scratch / "rust" / "bin"
    download_package(f"rust >={OLDEST_RUST}", programs.parent, channel, scratch / "download", run)
    shutil.rmtree(scratch / "download", ignore_errors=True)
    host = re.search(r"^host: (\S+)", _output(str(programs / "rustc"), "-vV") or "", re.MULTILINE)
    if not host:
        raise StepError(f"the downloaded compiler does not run from {programs}")
    # The user's flags and wrappers belong to another toolchain. Empty values also override cargo's configuration.
    variables = dict.fromkeys(("CARGO_ENCODED_RUSTFLAGS", "RUSTC_WRAPPER", "RUSTC_WORKSPACE_WRAPPER"), "")
    variables["PATH"] = f"{programs}{os.pathsep}{os.environ.get('PATH', os.defpath)}"
    variables["RUSTC"] = str(programs / "rustc")
    if linker := next(programs.glob("*-conda-linux-gnu-gcc"), None):
        variables[f"CARGO_TARGET_{host[1].upper().replace('-', '_')}_LINKER"] = str(linker)
        # conda's settings add an unquoted library path, which fails with a space and would outlive the toolchain.
        for settings in programs.parent.glob("lib/gcc/*/*/specs"):
            settings.unlink()
    # An existing directory can have the user's mirror of the crates.
    if not os.path.isdir(os.environ.get("CARGO_HOME") or os.path.expanduser("~/.cargo")):
        variables["CARGO_HOME"] = str(scratch / "cargo")
    if ca_file := os.environ.get("SSL_CERT_FILE") or system_ca_file():
        variables["SSL_CERT_FILE"] = ca_file
    return variables


def _output(*command: str) -> str | None:
    """Return what a command prints, or None if it fails."""
    # Otherwise, rustup would install its default toolchain permanently if that toolchain is missing.
    environment = os.environ | {"RUSTUP_AUTO_INSTALL": "0"}
    try:
        done = subprocess.run(command, env=environment, capture_output=True, text=True, errors="replace")
    except OSError:
        return None
    return None if done.returncode else done.stdout
