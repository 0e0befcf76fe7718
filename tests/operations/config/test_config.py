"""The configuration is built from the flag table, including its values, URLs and feature gates."""

from __future__ import annotations

import ast
from collections.abc import Iterator
from pathlib import Path
from typing import get_origin, get_type_hints

import pytest

import pyetcd
from pyetcd.operations.config.config import Config, build_config
from pyetcd.operations.config.default_host import with_default_host
from pyetcd.operations.config.feature_gates import DEFAULTS, parse_gates, stages
from pyetcd.operations.config.flags import FLAGS, Support
from pyetcd.operations.config.raw_flag_values import Settings
from pyetcd.operations.config.tls_flags import CLIENT_FLAGS, PEER_FLAGS
from pyetcd.operations.config.urls import parse_url, parse_urls, split_host_port
from pyetcd.server.bootstrap import minimum_ttl

LOGGING_FLAGS = {"log-outputs", "log-level", "log-format", "enable-log-rotation", "log-rotation-config-json"}


@pytest.mark.parametrize(
    "text, host, port",
    [("http://127.0.0.1:2379", "127.0.0.1", 2379), ("https://[::1]:1", "::1", 1), ("http://:80", "", 80),
     ("HTTP://localhost:", "localhost", 0)],
)  # fmt: skip
def test_url_is_parsed_into_host_and_port(text: str, host: str, port: int) -> None:
    url = parse_url(text)
    assert (url.hostname, url.port) == (host, port)
    assert str(url) == text.replace("HTTP", "http")


def test_unix_socket_urls_are_parsed_and_url_lists_are_sorted() -> None:
    assert parse_url("unix://127.0.0.5:1456").socket_path == "127.0.0.5:1456"
    assert parse_url("unix:///tmp/a.sock").socket_path == "/tmp/a.sock"
    assert [str(u) for u in parse_urls(["http://b:1", " http://a:2 "])] == ["http://a:2", "http://b:1"]
    with pytest.raises(ValueError, match="no port"):
        split_host_port("::1")


def test_feature_gates_are_parsed() -> None:
    assert parse_gates("AllAlpha=true,LeaseCheckpoint=f", {})["LeaseCheckpoint"] is False
    assert parse_gates("PriorityRequest=1, FastLeaseKeepAlive = F ,", {}) == {
        "PriorityRequest": True,
        "FastLeaseKeepAlive": False,
    }
    assert set(stages({})) == {*DEFAULTS, "AllAlpha", "AllBeta"}
    assert stages(parse_gates("AllBeta=false", {}))["FastLeaseKeepAlive"] == (False, "BETA")


def given_settings(**values: str) -> Settings:
    settings = Settings()
    for name, text in values.items():
        settings.set_from_text(FLAGS[name.replace("_", "-")], text)
    return settings


def fields_read() -> Iterator[str]:
    """Yield the Config fields that the server reads, as ``config.name`` or as ``self.name`` in a Config property."""
    for path in Path(pyetcd.__file__).parent.rglob("*.py"):
        for node in ast.walk(ast.parse(path.read_text())):
            if isinstance(node, ast.Attribute):
                owner = ast.unparse(node.value)
                if owner.endswith("config") or (owner == "self" and path.name == "config.py"):
                    yield node.attr


def test_flag_is_marked_as_supported_if_and_only_if_the_server_reads_it() -> None:
    """TLS flags are combined into one field per port.

    Logging flags and a few others are used before a Config exists.
    """
    read = set(Config._fields) & set(fields_read())
    assert read == set(Config._fields)
    elsewhere = {"logger", "config-file", "version"} | CLIENT_FLAGS | PEER_FLAGS | LOGGING_FLAGS
    elsewhere |= {"cipher-suites", "tls-min-version", "tls-max-version"}
    served = {flag.field for name, flag in FLAGS.items() if flag.support is Support.SERVED and name not in elsewhere}
    assert served == read - {"client_tls", "peer_tls", "is_snapshot_count_set"}


@pytest.mark.parametrize("name, hint", get_type_hints(Config).items())
def test_every_config_field_has_its_annotated_type(name: str, hint: type) -> None:
    """The fields are filled from the flag table, so mypy cannot check their types."""
    kind = get_origin(hint) or hint
    value = getattr(build_config(Settings()), name)
    assert type(value) is kind or (kind not in (int, float, bool, str) and isinstance(value, kind))


@pytest.mark.parametrize(
    ("heartbeat", "election", "timeout", "ttl"), [(100, 1000, 7.0, 2), (100, 4000, 13.0, 6), (300, 2100, 9.2, 3)]
)
def test_request_timeout_and_minimum_ttl_depend_on_the_heartbeat_interval_and_election_timeout(
    heartbeat: int, election: int, timeout: float, ttl: int
) -> None:
    config = build_config(given_settings(heartbeat_interval=str(heartbeat), election_timeout=str(election)))
    assert (config.request_timeout, minimum_ttl(config)) == (pytest.approx(timeout), ttl)


def test_zero_values_fall_back_to_the_etcd_defaults() -> None:
    config = build_config(Settings())
    assert (config.compaction_batch_limit, config.compaction_sleep_interval) == (1_000, 0.01)
    assert config.watch_progress_notify_interval == 600.0
    assert build_config(given_settings(snapshot_catchup_entries="0")).kept_entries == 5_000
    assert config.quota_bytes == 2 << 30 and config.request_timeout == 7.0
    assert build_config(given_settings(quota_backend_bytes="-1")).quota_bytes == 0
    assert build_config(given_settings(watch_progress_notify_interval="1ms")).watch_progress_notify_interval == 0.1
    with pytest.raises(AttributeError):
        config.name = "x"  # type: ignore[misc]


@pytest.mark.parametrize("given", ["0", "-1s"])
def test_non_positive_keepalive_values_fall_back_to_the_grpc_defaults(given: str) -> None:
    """A value of 0 seconds would send a PING at every check and close every connection."""
    for name in ("interval", "timeout"):
        config = build_config(given_settings(**{f"grpc_keepalive_{name}": given, "grpc_keepalive_min_time": given}))
        assert (config.grpc_keepalive_interval, config.grpc_keepalive_timeout) == (7200, 20)
        assert config.grpc_keepalive_min_time == 300


def test_detected_host_address_is_advertised_only_if_no_advertise_url_is_configured() -> None:
    every = given_settings(listen_peer_urls="http://0.0.0.0:1", listen_client_urls="http://0.0.0.0:2", name="m")
    config, used = with_default_host(build_config(every), "10.1.2.3")
    assert used
    assert [str(u) for u in config.initial_advertise_peer_urls] == ["http://10.1.2.3:1"]
    assert [str(u) for u in config.advertise_client_urls] == ["http://10.1.2.3:2"]
    assert config.initial_cluster == "m=http://10.1.2.3:1"
    chosen = given_settings(listen_peer_urls="http://0.0.0.0:1", initial_advertise_peer_urls="http://h:1")
    config, used = with_default_host(build_config(chosen), "10.1.2.3")
    assert not used and str(config.initial_advertise_peer_urls[0]) == "http://h:1"
    assert config.initial_cluster == "default=http://localhost:2380"
