"""Exempt local servers from a web proxy that is set in the environment."""

from __future__ import annotations

from collections.abc import Mapping

LOCAL = "localhost,127.0.0.1,::1"
PROXIES = frozenset(("http_proxy", "https_proxy", "all_proxy", "grpc_proxy"))
NO_PROXY_NAMES = ("no_proxy", "NO_PROXY", "no_grpc_proxy")


def exceptions(environment: Mapping[str, str]) -> dict[str, str]:
    """Return the environment variables, such as ``no_proxy``, that make clients bypass a web proxy for localhost.

    The result is empty if ``environment`` sets no proxy. Without these variables, libraries such as grpcio use the
    proxy even for 127.0.0.1.
    """
    if not any(name.lower() in PROXIES and value for name, value in environment.items()):
        return {}
    known = {name: environment[name] for name in NO_PROXY_NAMES if name in environment}
    known.setdefault("no_proxy", environment.get("NO_PROXY", ""))
    return {name: f"{hosts},{LOCAL}" if hosts else LOCAL for name, hosts in known.items() if hosts != "*"}
