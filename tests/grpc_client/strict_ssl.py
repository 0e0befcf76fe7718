"""A fixture that gives every Python version the strict certificate checks of Python 3.13."""

from __future__ import annotations

import ssl

import pytest


@pytest.fixture
def strict(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make default SSL contexts require an Authority Key Identifier, as they do in Python 3.13 and later."""
    usual = ssl.create_default_context

    def as_of_3_13(*arguments: object, **named: object) -> ssl.SSLContext:
        context = usual(*arguments, **named)  # type: ignore[arg-type]
        context.verify_flags |= ssl.VERIFY_X509_STRICT
        return context

    monkeypatch.setattr(ssl, "create_default_context", as_of_3_13)
