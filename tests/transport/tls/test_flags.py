"""TLS flags, environment variables and configuration file sections produce the client and peer TLSInfo."""

from __future__ import annotations

from pathlib import Path

from pyetcd.operations.config.command_line import parse_command_line
from pyetcd.operations.config.config import Config
from pyetcd.operations.config.load import load_config
from pyetcd.transport.tls.settings import TLSInfo


def configured(*arguments: str, **environ: str) -> Config:
    config, _ = load_config(["etcd", *arguments], parse_command_line(arguments), environ)
    return config


def test_tls_is_disabled_by_default() -> None:
    config = configured()
    assert config.client_tls == config.peer_tls == TLSInfo(min_version="TLS1.2")
    assert config.client_tls.empty and not config.client_tls.demands_certificate
    assert (config.auto_tls, config.peer_auto_tls, config.self_signed_cert_validity) == (False, False, 1)


def test_flags_and_environment_variables_set_the_tls_configuration() -> None:
    config = configured(
        "--cert-file=a", "--client-cert-file=c", "--client-key-file=d", "--trusted-ca-file=e", "--client-crl-file=f",
        "--client-cert-allowed-hostname=g,h", "--peer-cert-file=i", "--peer-crl-file=j", "--peer-cert-allowed-cn=k",
        "--peer-skip-client-san-verification", "--cipher-suites=l,m", "--tls-max-version=TLS1.3",
        ETCD_KEY_FILE="b", ETCD_CLIENT_CERT_AUTH="true",
    )  # fmt: skip
    common = {"cipher_suites": ("l", "m"), "min_version": "TLS1.2", "max_version": "TLS1.3"}
    assert config.client_tls == TLSInfo(
        cert_file="a", key_file="b", client_cert_file="c", client_key_file="d", trusted_ca_file="e", crl_file="f",
        client_cert_auth=True, allowed_hostnames=("g", "h"), **common,
    )  # fmt: skip
    assert config.peer_tls == TLSInfo(
        cert_file="i", crl_file="j", allowed_cns=("k",), skip_client_san_verification=True, **common
    )
    assert config.client_tls.demands_certificate and not config.peer_tls.demands_certificate
    assert str(config.client_tls) == (
        "cert = a, key = b, client-cert=c, client-key=d, trusted-ca = e, client-cert-auth = true, crl-file = f"
    )


def test_config_file_sections_set_the_tls_configuration(tmp_path: Path) -> None:
    path = tmp_path / "config.yaml"
    path.write_text("""
client-transport-security: {cert-file: a, key-file: b, client-cert-auth: true, trusted-ca-file: c, auto-tls: true,
  allowed-cn: [x], client-crl-file: ignored}
peer-transport-security: {cert-file: d, key-file: e, allowed-hostname: [v, w], skip-client-san-verification: true}
self-signed-cert-validity: 0
tls-min-version: TLS1.3
""")
    config = configured(f"--config-file={path}")
    assert config.client_tls == TLSInfo(
        cert_file="a", key_file="b", client_cert_auth=True, trusted_ca_file="c", allowed_cns=("x",),
        min_version="TLS1.3",
    )  # fmt: skip
    assert config.peer_tls == TLSInfo(
        cert_file="d", key_file="e", allowed_hostnames=("v", "w"), skip_client_san_verification=True,
        min_version="TLS1.3",
    )  # fmt: skip
    assert config.auto_tls and config.self_signed_cert_validity == 1
