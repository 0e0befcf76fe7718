"""Build a self-contained HTML document from the shared assets and the assets of one web UI."""

from __future__ import annotations

import base64
import hashlib
from html import escape
from importlib.resources import files


class Page:
    """The HTML document of a web UI.

    Args:
        title: The name of the command that serves the web UI.
        token_hint: A hint that tells the user where to find the access token.
        content: The page's HTML.
        style: The page's CSS.
        script: The page's JavaScript.

    Attributes:
        text: The complete document.
        policy: The Content-Security-Policy for the document.
    """

    def __init__(self, title: str, token_hint: str, content: str, style: str, script: str) -> None:
        script = f"\n'use strict';\n{read_asset(__package__, 'page.js')}{script}"
        text = read_asset(__package__, "page.html").replace("<!-- title -->", escape(title))
        text = text.replace("<!-- key place -->", escape(token_hint))
        text = text.replace("/* style */", read_asset(__package__, "page.css") + style)
        self.text = text.replace("<!-- content -->", content).replace("/* script */", script)
        self.policy = _policy(script)


def read_asset(package: str, name: str) -> str:
    """Return the text of a package data file."""
    return files(package).joinpath(name).read_text()


def _policy(script: str) -> str:
    """Return the page's Content-Security-Policy.

    The policy allows only the page's own script. It forbids loading external resources and showing the page in a frame.
    """
    digest = base64.b64encode(hashlib.sha256(script.encode()).digest()).decode()
    return (
        f"default-src 'none'; script-src 'sha256-{digest}'; style-src 'unsafe-inline'; connect-src 'self'; "
        "img-src data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
    )
