"""The connection options fall back to etcdctl's environment variables."""

from __future__ import annotations

import argparse
from pathlib import Path

from pyetcd.remote_cluster.connection_flags import access_from_args, add_connection_flags, with_credentials
from pyetcd.remote_cluster.connection_settings import AccessSettings

ENVIRONMENT = {"ETCDCTL_CACERT": "ca.crt", "ETCDCTL_CERT": "own.crt", "ETCDCTL_KEY": "own.key"}


def access(*arguments: str, prefix: str = "") -> AccessSettings:
    parser = argparse.ArgumentParser()
    add_connection_flags(parser, prefix, "the cluster")
    return access_from_args(parser.parse_args(arguments), prefix, ENVIRONMENT)


def test_tls_file_paths_come_from_environment_variables_unless_a_flag_overrides_them() -> None:
    assert access() == AccessSettings(ca="ca.crt", certificate="own.crt", key="own.key")
    assert access("--cacert=other.crt").ca == "other.crt"


def test_connection_environment_variables_do_not_apply_to_the_destination_cluster() -> None:
    assert access("--to-tls-server-name=etcd", prefix="to-") == AccessSettings(server_name="etcd", option_prefix="to-")


def test_password_is_passed_to_a_restarted_process_only_if_the_password_file_is_gone(
    tmp_path: Path,
) -> None:
    file = tmp_path / "password"
    file.write_text("secret\n")
    words = ["--user=root", f"--password-file={file}"]
    found = access(*words)
    assert with_credentials(words, found) == words
    file.unlink()
    assert access(*with_credentials(words, found)).current_password() == "secret"
