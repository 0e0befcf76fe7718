"""Test pyetcd with the oldest version of each dependency that pyproject.toml allows.

The versions are installed into a separate environment, build/oldest. Additional arguments are passed to pytest.

usage: python -m tools.check_oldest_dependencies [ARGUMENT...]
"""

from __future__ import annotations

import os
import re
import subprocess
import sys
import tomllib

from tools.wheel import ROOT

ENVIRONMENT = ROOT / "build" / "oldest"
EXTRAS = ("buckets", "tracing")
TESTS = (
    "tests/pb",  # protobuf
    "tests/conformance/test_compare.py",
    "tests/conformance/test_text.py",
    "tests/testing/test_recorded_cases.py",  # Twisted, hpack and grpcio, with the responses that etcd gave
    "tests/testing/test_in_process_server.py",  # cryptography and bcrypt
    "tests/testing/test_seed_data.py",  # PyYAML
    # pytest
    "tests/testing/test_plugin.py::test_plugin_does_not_override_an_option_defined_by_a_conftest_in_a_subdirectory",
    "tests/testing/test_plugin.py::test_plugin_does_not_override_an_etcd_endpoint_option_that_the_project_defines",
    "tests/client/test_repeated_with.py",
    "tests/state/auth/test_passwords.py",
    "tests/state/auth/test_jwt.py",  # PyJWT
    "tests/server/joining/test_srv_records.py",  # dnspython
    "tests/consensus/rafthttp/test_http_client.py",  # h11
    "tests/storage/test_rocksdb_backend.py",  # rocksdict
    "tests/storage/test_wal.py",  # google-crc32c
    "tests/operations/metrics",  # prometheus-client
    "tests/e2e/test_tracing.py",  # OpenTelemetry, and uvloop in a server process
    "tests/backup/storage/test_bucket.py::test_large_file_round_trips_through_object_storage",  # obstore
    "tests/backup/storage/test_bucket.py::test_lock_is_acquired_even_if_the_first_write_to_the_bucket_fails",
    "tests/backup/storage/test_encryption.py",
    "tests/backup/partial_recovery/test_secretbox.py",  # PyNaCl
    "tests/cli/test_help.py",  # shtab
    "tests/conformance/test_report.py",  # rich
)


def oldest_versions() -> list[str]:
    """Return pip constraints that pin each dependency to its lower bound.

    The constraints cover the runtime dependencies, the optional dependencies in EXTRAS, and pytest.
    """
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    extras = project["optional-dependencies"]
    requirements = [*project["dependencies"], *(line for extra in EXTRAS for line in extras[extra])]
    requirements += [line for line in extras["test"] if line.startswith("pytest>")]
    constraints = []
    for requirement in requirements:
        if not (bound := re.match(r"([\w.-]+)>=([\w.]+)", requirement)):
            raise SystemExit(f"the requirement {requirement!r} has no lower bound. Add a bound in pyproject.toml")
        constraints.append(f"{bound[1]}=={bound[2]}")
    return constraints


def main() -> int:
    python, constraints = str(ENVIRONMENT / "bin" / "python"), ENVIRONMENT / "constraints.txt"
    if not os.path.exists(python):
        subprocess.run([sys.executable, "-m", "venv", "--without-pip", str(ENVIRONMENT)], check=True)
    versions = oldest_versions()
    constraints.write_text("\n".join(versions) + "\n")
    print("Installing", " ".join(versions), flush=True)
    extras = f".[test,{','.join(EXTRAS)}]"
    install = ["sh", "tools/install.sh", python, "--constraint", str(constraints), "--editable", extras]
    test = [python, "-m", "pytest", "-p", "no:cacheprovider", "--hypothesis-profile=brief", *TESTS, *sys.argv[1:]]
    # The editable installation uses the Raft extension of the checkout. The tests must not start another build.
    environment = {**os.environ, "PYETCD_ENGINE": "without", "PYTHONDONTWRITEBYTECODE": ""}
    environment.pop("PYETCD_UNDER_TEST", None)
    for command in (install, test):
        if status := subprocess.run(command, cwd=ROOT, env=environment).returncode:
            return status
    return 0


if __name__ == "__main__":
    sys.exit(main())
