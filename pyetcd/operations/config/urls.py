"""Parses and validates listen and advertise URLs according to etcd's rules (docs/protocol/flags.md#values)."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import NamedTuple

from pyetcd.go_compat.flag_values import ValueSyntaxError
from pyetcd.go_compat.quote import quote

_SCHEME = re.compile(r"([a-zA-Z][a-zA-Z0-9+.-]*):")
_HOST_CHARACTERS = re.compile(r"[^\x00-\x20#/?@\\^`{|}\x7f]*")
_HOST_ESCAPE = re.compile(r"%(?:25|[89a-fA-F][0-9a-fA-F])")  # in a host, % is the only ASCII character to escape


class Url(NamedTuple):
    """A URL in the normalized form that Go uses when it prints URLs."""

    scheme: str
    host: str  # with the port, as written: "127.0.0.1:2379", "[::1]:2379"
    rest: str  # path, query and fragment; only Unix socket URLs have a path

    def __str__(self) -> str:
        return f"{self.scheme}://{self.host}{self.rest}"

    @property
    def hostname(self) -> str:
        """The host without its port, or "" for a Unix socket."""
        return "" if self.is_socket else split_host_port(self.host)[0]

    @property
    def port(self) -> int:
        """The port number, or 0 if it is empty (``http://127.0.0.1:``) or the URL names a Unix socket."""
        return 0 if self.is_socket else int(split_host_port(self.host)[1] or 0)

    @property
    def is_socket(self) -> bool:
        """True for a Unix socket URL (``unix://`` or ``unixs://``)."""
        return self.scheme in ("unix", "unixs")

    @property
    def socket_path(self) -> str:
        return self.host + self.rest

    @property
    def is_secure(self) -> bool:
        return self.scheme in ("https", "unixs")


def split_host_port(address: str) -> tuple[str, str]:
    """Split an address such as ``"[::1]:80"``. Raises ValueError if it has no port or has misplaced brackets."""
    bracketed = re.fullmatch(r"\[([^\[\]]*)\]:([^:\[\]]*)", address)
    plain = re.fullmatch(r"([^:\[\]]*):([^:\[\]]*)", address)
    found = bracketed or plain
    if found is None:
        raise ValueError(f"address {address}: no port")
    return found[1], found[2]


def parse_url(text: str) -> Url:
    """Parse one listen URL or advertised URL.

    Raises ValueSyntaxError if etcd would reject the URL. The error message is the same as in etcd.
    """
    text = text.strip()
    scheme, host, rest = _split(text)
    if scheme in ("http", "https"):
        try:
            split_host_port(host)
        except ValueError:
            raise ValueSyntaxError(f'URL address does not have the form "host:port": {text}') from None
        if rest and rest[0] not in "?#":
            raise ValueSyntaxError(f"URL must not contain a path: {text}")
    elif scheme not in ("unix", "unixs"):
        raise ValueSyntaxError(f"URL scheme must be http, https, unix, or unixs: {text}")
    return Url(scheme, host, rest)


def _split(text: str) -> tuple[str, str, str]:
    def bad(reason: str) -> ValueSyntaxError:
        return ValueSyntaxError(f"parse {quote(text)}: {reason}")

    if re.search(r"[\x00-\x1f\x7f]", text):
        raise ValueSyntaxError(f"parse {quote(text)}: net/url: invalid control character in URL")
    found = _SCHEME.match(text)
    if text.startswith(":"):
        raise bad("missing protocol scheme")
    if found is None:
        if ":" in text.split("/", 1)[0].split("?", 1)[0]:
            raise bad("first path segment in URL cannot contain colon")
        return "", "", text
    scheme, rest = found[1].lower(), text[found.end() :]
    if not rest.startswith("//"):
        return scheme, "", rest
    authority, path = re.fullmatch(r"//([^/?#]*)(.*)", rest, re.DOTALL).groups()  # type: ignore[union-attr]
    _check_authority(authority, bad)
    return scheme, authority, path


def _check_authority(authority: str, make_error: Callable[[str], ValueSyntaxError]) -> None:
    host = authority.rpartition("@")[2]
    if host.startswith("["):
        if "]" not in host:
            raise make_error("missing ']' in host")
        port = host[host.rindex("]") + 1 :]
    else:
        port = host[host.rindex(":") :] if ":" in host else ""
    if port and not re.fullmatch(r":[0-9]*", port):
        raise make_error(f"invalid port {quote(port)} after host")
    for escape in re.findall(r"%.{0,2}", host):
        if not _HOST_ESCAPE.fullmatch(escape):
            raise make_error(f"invalid URL escape {quote(escape)}")
    if not _HOST_CHARACTERS.fullmatch(host):
        wrong = next(c for c in host if not _HOST_CHARACTERS.fullmatch(c))
        raise make_error(f"invalid character {quote(wrong)} in host name")
    if "[" in host[1:]:
        raise make_error("invalid IP-literal")
    if host.startswith("["):
        literal = host[1 : host.rindex("]")]
        if not is_ip(literal.partition("%")[0]):
            raise make_error(f"invalid host: ParseAddr({quote(literal)}): unable to parse IP")
        if ":" not in literal:
            raise make_error("invalid IP-literal")


def parse_urls(texts: Iterable[str]) -> tuple[Url, ...]:
    """Parse URLs and sort them by their text, as etcd does. Duplicates are kept."""
    return tuple(sorted((parse_url(text) for text in texts), key=str))


def is_ip(host: str) -> bool:
    """Return whether ``host`` is an IP address according to Go's net.ParseIP.

    IPv6 addresses with a zone and abbreviated IPv4 addresses are not accepted.
    """
    import ipaddress  # imported lazily, because --version does not need it

    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return "%" not in host


def first_routable_ip(urls: Iterable[Url]) -> str:
    """Return the first host in ``urls`` that is an IP address other than a loopback or wildcard address, or ""."""
    import ipaddress

    for url in urls:
        with suppress(ValueError):  # The host is a name or a socket path.
            address = ipaddress.ip_address(url.hostname.replace("%25", "%"))
            if not (address.is_loopback or address.is_unspecified):
                return str(address)
    return ""


def check_bind_urls(urls: Iterable[Url]) -> None:
    """Raise ValueSyntaxError if a listen URL has a host name instead of an IP address, except for ``localhost``."""
    for url in urls:
        if not url.is_socket and url.hostname != "localhost" and not is_ip(url.hostname):
            raise ValueSyntaxError(f"expected IP in URL for binding ({url})")


def check_host_urls(urls: Iterable[Url]) -> None:
    """Raise ValueSyntaxError if an advertised URL has no host."""
    for url in urls:
        if not url.is_socket and url.hostname == "":
            raise ValueSyntaxError(f"unexpected empty host ({url})")
