"""Find the TLS settings that the source has and a new member lacks, for every method of migration."""

from __future__ import annotations

import shlex
from collections.abc import Container, Iterable, Iterator, Mapping, Sequence

from pyetcd.remote_cluster.client import AccessSettings

from ..local_host import is_loopback_host
from ..source.member_http_client import fetch_argv
from ..source.membership import host_of
from .results import BLOCKER, OK, WARNING, Danger, Finding
from .source_config import MemberConfig
from .tls_probes import requires_certificate

TLSFlags = Mapping[str, str]
"""Server flags by name, without the dashes. A flag that is off is missing or empty."""
UNKNOWN_FILE = "FILE"
TLS_OPTION = "--accept-weaker-tls"
FROM_FILE = "config-file"
"""This key marks TLS flags that include those of a member's configuration file."""
PROBED = ("trusted-ca-file",)
"""The flags that ``read_tls_flags`` finds even if they are not on the command line."""
SIDES = {"client": "", "peer": "peer-"}
"""The prefix of most flags for each kind of connection."""
URL_FLAGS = {
    "client": ("listen-client-urls", "listen-client-http-urls", "advertise-client-urls"),
    "peer": ("listen-peer-urls", "initial-advertise-peer-urls"),
}
PROTECTIONS = {
    "{prefix}cert-file": "a configured certificate",
    "{prefix}key-file": "a configured certificate",
    "{prefix}trusted-ca-file": "mutual TLS",
    "{prefix}client-cert-auth": "mutual TLS",
    "{side}-crl-file": "a certificate revocation list",
    "{side}-cert-allowed-cn": "a list of allowed certificate names",
    "{side}-cert-allowed-hostname": "a list of allowed certificate names",
    "tls-min-version": "TLS 1.3 as the minimum version",
    "cipher-suites": "a list of cipher suites",
}
ENCRYPTED, PLAIN_LOCAL, PLAIN_NETWORK = range(3)
SKIP_SAN = "peer-skip-client-san-verification"
SWITCHES = ("client-cert-auth", "peer-client-cert-auth", SKIP_SAN)
NAMES = {
    *SWITCHES,
    *(name for names in URL_FLAGS.values() for name in names),
    *(name.format(side=side, prefix=prefix) for name in PROTECTIONS for side, prefix in SIDES.items()),
}


def parse_tls_flags(argv: Sequence[str]) -> dict[str, str]:
    """Return the TLS flags of an etcd command line."""
    flags = {}
    for arg, following in zip(argv, [*argv[1:], ""], strict=False):
        name, has_value, value = arg.lstrip("-").removeprefix("experimental-").partition("=")
        if arg.startswith("-") and name in SWITCHES:
            flags[name] = "" if value.lower() in ("false", "f", "0") else "true"
        elif arg.startswith("-") and name in NAMES:
            flags[name] = value if has_value else following
    return flags


def read_tls_flags(
    url: str, peer_urls: Sequence[str], access: AccessSettings, config: MemberConfig | None = None
) -> dict[str, str]:
    """Return the known TLS settings of the member at ``url``.

    The member's command line lacks settings from the environment or from a file, so the member is also probed.
    """
    endpoint = access.parse_endpoints([url])[0]
    flags = {"listen-peer-urls": ",".join(peer_urls)}
    if config is None or config.contradictions:
        flags |= parse_tls_flags(fetch_argv(url, access))
    else:
        flags |= {**parse_tls_flags(config.argv), FROM_FILE: config.file.origin}
    if endpoint.secure:
        if not any(map(_is_encrypted, _urls(flags, "listen-client-urls"))):  # A proxy may provide the TLS.
            flags["listen-client-urls"] = f"https://{endpoint.target}"
        if access.certificate and not flags.get("trusted-ca-file") and requires_certificate(url, access):
            flags["trusted-ca-file"] = UNKNOWN_FILE
    return flags


def compare_mirror_tls(source: TLSFlags, mirror: TLSFlags, is_accepted: bool, is_copy: bool) -> Iterator[Finding]:
    """Compare a mirror with its source. ``is_copy`` means --once, whose findings concern the printed start command."""
    if is_copy:
        yield from (each.waived("--once opens no port") for each in compare_tls(source, mirror, "the copy"))
        return
    for each in compare_tls(source, mirror):
        if mirror_needs_no_tls(source, mirror, each.subject.split()[:1]):
            text = "the mirror needs none, because it listens only on localhost and the source requires no certificate"
            yield Finding(each.subject, OK, text)
        else:
            yield each.unless_accepted(TLS_OPTION, is_accepted)


def mirror_needs_no_tls(source: TLSFlags, mirror: TLSFlags, sides: Iterable[str] = SIDES) -> bool:
    admits_anyone = not (source.get("trusted-ca-file") or source.get("client-cert-auth")) or not all(
        map(_is_encrypted, _listen_urls(source, "client"))
    )
    return admits_anyone and all(is_loopback(url) for side in sides for url in _listen_urls(mirror, side))


def uses_tls(flags: TLSFlags) -> bool:
    return any(_is_encrypted(url) for side in SIDES for url in _listen_urls(flags, side))


def hides_tls_flags(flags: TLSFlags) -> bool:
    """Return whether a member has TLS settings that are not on its command line."""
    lacks_certificate = any(map(_is_encrypted, _listen_urls(flags, "client"))) and not flags.get("cert-file")
    return lacks_certificate or flags.get("trusted-ca-file") == UNKNOWN_FILE


def compare_tls(
    source: TLSFlags, new: TLSFlags, name: str = "the mirror", url_option: str = "", known: Container[str] = NAMES
) -> Iterator[Finding]:
    """Yield a finding for each kind of connection that ``new`` protects less well than ``source``.

    Args:
        source: The flags of the member that has the data.
        new: The flags of the member that receives the data.
        name: The new member's name in the text.
        url_option: The option that sets the new member's URLs, if the server flags do not.
        known: The flags, besides the URLs, that the new member certainly lacks if ``new`` lacks them.
    """
    for side in SIDES:
        if missing := {flag: (value, what) for flag, value, what in _missing(side, source, new)}:
            lacks = ", ".join(dict.fromkeys(what for _, what in missing.values()))
            # A self-signed certificate admits nobody else.
            is_leak = any(
                flag in URL_FLAGS[side] or (flag in known and not flag.endswith(("cert-file", "key-file")))
                for flag in missing
            )
            who = (
                name
                if is_leak or all(flag in known for flag in missing)
                else f"unless its own configuration adds them, {name}"
            )
            urls = [missing.pop(flag)[0] for flag in URL_FLAGS[side] if url_option and flag in missing]
            flags = [f"--{flag}" if value == "true" else f"--{flag}={value}" for flag, (value, _) in missing.items()]
            steps = [f"use {url} in {url_option}" for url in urls]
            if flags:
                steps.append(f"pass these flags with files that are valid for that member: {shlex.join(flags)}")
            yield Finding(
                f"{side} TLS",
                BLOCKER if is_leak else WARNING,
                f"{who} has weaker TLS settings for {side} connections than the source (missing: {lacks}). To "
                f"restore them, {', and '.join(steps)}",
                Danger.LEAK if is_leak else Danger.UNKNOWN,
            )


def _missing(side: str, source: TLSFlags, new: TLSFlags) -> Iterator[tuple[str, str, str]]:
    """Yield the name, the value and the purpose of each flag that ``new`` needs."""
    prefix = SIDES[side]
    before, after = (set(map(_exposure, _listen_urls(each, side))) for each in (source, new))
    if ENCRYPTED not in before:
        return
    if after and (max(after) > max(before) or ENCRYPTED not in after):
        for flag in URL_FLAGS[side]:
            if not all(map(_is_encrypted, urls := _urls(new, flag))):
                yield (
                    flag,
                    ",".join(url if _is_encrypted(url) else url.replace(":", "s:", 1) for url in urls),
                    "encryption",
                )
        source = {f"{prefix}cert-file": UNKNOWN_FILE, f"{prefix}key-file": UNKNOWN_FILE, **source}
    for template, what in PROTECTIONS.items():
        flag = template.format(side=side, prefix=prefix)
        if source.get(flag) and _is_weaker(flag, source[flag], new):
            yield flag, source[flag], what
    if side == "peer" and new.get(SKIP_SAN) and not source.get(SKIP_SAN):
        yield SKIP_SAN, "false", "verification of peer addresses"


def _is_weaker(flag: str, wanted: str, new: TLSFlags) -> bool:
    value = new.get(flag, "")
    if flag == "tls-min-version":
        return wanted == "TLS1.3" != value
    if flag == "cipher-suites":  # TLS 1.3 has a fixed list.
        return new.get("tls-min-version") != "TLS1.3" and not set(value.split(",")) <= set(wanted.split(","))
    if "-cert-allowed-" in flag and set(value.split(",")) > set(wanted.split(",")):
        return True
    return not value


def _exposure(url: str) -> int:
    if _is_encrypted(url):
        return ENCRYPTED
    return PLAIN_LOCAL if is_loopback(url) else PLAIN_NETWORK


def is_loopback(url: str) -> bool:
    """Return whether only this machine can reach ``url``. A Unix socket has no host."""
    host = host_of(url)
    return not host or is_loopback_host(host)


def _listen_urls(flags: TLSFlags, side: str) -> list[str]:
    return [url for flag in URL_FLAGS[side] if flag.startswith("listen") for url in _urls(flags, flag)]


def _urls(flags: TLSFlags, name: str) -> list[str]:
    return [url.strip() for url in flags.get(name, "").split(",") if url]


def _is_encrypted(url: str) -> bool:
    return url.startswith(("https:", "unixs:"))
