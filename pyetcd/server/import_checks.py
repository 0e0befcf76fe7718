"""Checks that a member can start, before the import of etcd's data changes anything.

The ports are already bound at that time. Every later step of the startup that can reject a flag needs a check here.
"""

from __future__ import annotations

import errno
import socket
import ssl
import time
from collections.abc import Iterator, Mapping
from pathlib import Path

from pyetcd.errors import ConfigError, sentence
from pyetcd.operations.config.config import Config
from pyetcd.server.authentication import token_provider
from pyetcd.server.certificate_checks import check_client_tls, check_peer_tls
from pyetcd.server.datadir.import_etcd import ServedAPI
from pyetcd.server.datadir.import_limits import OLD_PEER_ADVICE
from pyetcd.state.auth.jwt_keys import BadTokenOptions
from pyetcd.state.cluster.membership import MemberInfo
from pyetcd.transport.tls.client_contexts import ServerRejected


def check_can_start(config: Config, own_id: int, members: Mapping[int, MemberInfo]) -> ServedAPI:
    """Return what the member ``own_id`` will serve after an import, or raise ConfigError if ``config`` cannot work."""
    problems = [*_flag_problems(config), *(each.text for each in check_client_tls(config) if each.is_serious)]
    if members.keys() != {own_id}:
        from pyetcd.server.joining.existing_cluster import has_old_peer

        problems += _peer_problems(config, own_id, members)
        # A restored member that has never run has no record of the cluster's version.
        unstarted = [each for each in members.values() if each.id != own_id and each.peer_urls and not each.client_urls]
        if unstarted and not problems and has_old_peer(config, unstarted):
            problems.append(f"another member runs an etcd version before 3.5. {OLD_PEER_ADVICE}")
    if problems:
        raise ConfigError(
            f"cannot import {config.data_dir}: {'. Also, '.join(dict.fromkeys(problems))}. "
            "etcd's data was not modified, so etcd can still start on it"
        )
    return ServedAPI(config.release.version, config.enable_grpc_gateway)


def _flag_problems(config: Config) -> Iterator[str]:
    try:
        token_provider(config.auth_token, config.auth_token_ttl, time.monotonic)
    except BadTokenOptions as error:
        yield f"cannot use --auth-token: {error}"
    if config.access_log and not Path(config.access_log).is_fifo():  # Opening a pipe waits for a reader.
        from pyetcd.operations.logs.background_writer import BackgroundFile

        try:
            BackgroundFile(config.access_log, config.access_log_max_size, config.access_log_max_backups).open().close()
        except OSError as error:
            yield f"cannot open --access-log: {sentence(error)}"
    if config.record_dir and config.record_encryption_key_file:
        from pyetcd.base.encryption_keys import KeyFileError, read_key

        try:
            read_key(config.record_encryption_key_file)
        except (KeyFileError, OSError) as error:
            yield f"cannot use --record-encryption-key-file: {sentence(error)}"


def _peer_problems(config: Config, own_id: int, members: Mapping[int, MemberInfo]) -> list[str]:
    """Check the member's own peer certificate, and then a handshake with each other member that is running."""
    own = check_peer_tls(config, members[own_id].peer_urls if own_id in members else ())
    serious = [each.text for each in own if each.is_serious]
    others = [each.peer_urls for id, each in members.items() if id != own_id]
    secure = [urls for urls in others if any(url.startswith(("https:", "unixs:")) for url in urls)]
    if serious or not secure:
        return serious
    from pyetcd.server.joining.startup_requests import startup_requests
    from pyetcd.transport.tls.self_test import remedy

    responses = 0
    errors: list[Exception] = []
    rejections: list[str] = []
    with startup_requests(config, config.election_seconds + 1) as requests:
        for urls in secure:
            handshakes = requests.contexts.handshakes
            if list(requests.get([urls], "/version", bool, on_error=errors.append)):
                responses += 1
            elif isinstance(error := errors[-1], ssl.SSLCertVerificationError | ServerRejected):
                advice = f"Check --peer-trusted-ca-file. {remedy(error)}"
                return [f"pyetcd rejects the certificate of the member at {urls[0]}: {error}. {advice}"]
            elif _is_rejection(error, has_handshake=requests.contexts.handshakes > handshakes):
                rejections.append(
                    f"the member at {urls[0]} rejects this member's TLS connection: {error}. Find the reason in that "
                    "member's log, and use the peer TLS flags that etcd used"
                )
    # Any failure can hide a rejected certificate, unless it shows that the member is not running.
    is_suspect = not (config.peer_tls.trusted_ca_file and all(map(_is_absent, errors)))
    return [*(each.text for each in own), *rejections] if is_suspect and not responses else []


def _is_rejection(error: Exception, *, has_handshake: bool) -> bool:
    """Return whether the error comes from a running member. A stopped member's proxy closes before the handshake."""
    return isinstance(error, ssl.SSLError) or (has_handshake and isinstance(error, ConnectionError))


def _is_absent(error: Exception) -> bool:
    is_unreachable = isinstance(error, OSError) and error.errno in (errno.EHOSTUNREACH, errno.ENETUNREACH)
    return is_unreachable or isinstance(error, ConnectionRefusedError | FileNotFoundError | socket.gaierror)
