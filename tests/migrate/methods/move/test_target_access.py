"""The target gets the source's credentials only with --to-same-credentials."""

from dataclasses import replace

import pytest

from pyetcd.cli.migrate.flags import build_migrate_parser
from pyetcd.cli.migrate.move import target_access
from pyetcd.remote_cluster.connection_settings import AccessSettings

SOURCE = AccessSettings("root", "secret", "ca.crt", "client.crt", "client.key", "etcd.test", "/root.txt")


def access(*flags):
    return target_access(build_migrate_parser().parse_args(["start", "--from=a:1", "--to=b:1", *flags]), SOURCE)


def test_target_gets_none_of_the_sources_credentials_by_default():
    assert access() == AccessSettings(option_prefix="to-")


@pytest.mark.parametrize(
    ("flags", "changes"),
    [
        ("", {}),
        ("--to-cacert=new.crt", {"ca": "new.crt"}),
        ("--to-cert=new.crt --to-key=new.key", {"certificate": "new.crt", "key": "new.key"}),
        ("--to-user=admin:x", {"user": "admin", "password": "x", "password_file": ""}),
        ("--to-password=x", {"password": "x", "password_file": ""}),
    ],
)
def test_option_for_the_target_replaces_only_its_part_of_the_same_credentials(flags, changes):
    assert access("--to-same-credentials", *flags.split()) == replace(SOURCE, option_prefix="to-", **changes)
