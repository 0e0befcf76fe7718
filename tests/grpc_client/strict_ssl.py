"""Fixtures for the strict certificate checks of Python 3.13, on every Python version."""

from __future__ import annotations

import ssl

import pytest

from pyetcd.launch.certificates import Authority
from pyetcd.testing import tls_files


@pytest.fixture
def strict(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make default SSL contexts require an Authority Key Identifier, as they do in Python 3.13 and later."""
    usual = ssl.create_default_context

    def as_of_3_13(*arguments: object, **named: object) -> ssl.SSLContext:
        context = usual(*arguments, **named)  # type: ignore[arg-type]
        context.verify_flags |= ssl.VERIFY_X509_STRICT
        return context

    monkeypatch.setattr(ssl, "create_default_context", as_of_3_13)


@pytest.fixture
def without_key_identifiers(monkeypatch, tmp_path):
    """Give ``Etcd(tls=True)`` certificates without an Authority Key Identifier, which some CAs omit."""
    monkeypatch.setattr(Authority, "has_key_identifiers", False)
    authority = Authority(tmp_path)
    files = authority.server(), tls_files.TLSFiles(authority.file, *authority.issue("client", tls_files.CLIENT_NAME))
    monkeypatch.setattr(tls_files, "_generate", lambda: files)
