"""Chooses the data directory and the addresses of the new member if the user did not specify them.

``pyetcd migrate plan`` and ``pyetcd migrate start`` both use this module, so they make the same choices.
"""

from __future__ import annotations

import argparse
import os
import socket
from collections.abc import Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from itertools import count
from pathlib import Path

from pyetcd.cli.migrate.config import config_file, effective_settings
from pyetcd.migrate.errors import MigrateError
from pyetcd.migrate.local_host import is_loopback_host
from pyetcd.migrate.source.membership import address_of, known_endpoints, known_members
from pyetcd.migrate.state.state_file import StateFile
from pyetcd.migrate.state.states import PRIMARY_STATES, State
from pyetcd.operations.config.initial_cluster import single_node_cluster
from pyetcd.operations.config.raw_flag_values import Settings
from pyetcd.operations.config.urls import parse_url
from pyetcd.remote_cluster.client import normalize_endpoint
from pyetcd.remote_cluster.connection_flags import split_endpoints
from pyetcd.server.datadir.classify import DirKind, classify_directory
from pyetcd.storage.data_directory import lock_holder
from pyetcd.transport.net.address import Address, CannotListen, bind

DEFAULT_PORT = 2379
CLIENT_PORTS = (DEFAULT_PORT, *range(4379, 32_000, 1000))
"""The client ports to try, in order. The peer port is the client port plus one."""
LOOPBACK = "127.0.0.1"
WILDCARDS = ("", "0.0.0.0", "::")
CLIENT_FLAGS = ("listen-client-urls", "advertise-client-urls")
PEER_IDENTITY_FLAGS = ("initial-advertise-peer-urls", "initial-cluster")
PEER_FLAGS = ("listen-peer-urls", *PEER_IDENTITY_FLAGS)


@dataclass(frozen=True, slots=True)
class MemberSettings:
    """The settings of the new member.

    Attributes:
        settings: The parsed server settings that the user specified, without the automatic choices.
        ports: The automatically chosen ``client`` and ``peer`` ports. Ports that the user specified are not included.
        restart_flags: The command-line flags that the member needs at every start, including any chosen ports.
        flags: The command-line flags for the member's first start, which include ``restart_flags``.
    """

    data_dir: str
    settings: Settings
    ports: dict[str, int]
    restart_flags: list[str]
    flags: list[str]


def choose_settings(args: argparse.Namespace, server_flags: Sequence[str]) -> MemberSettings:
    """Choose the new member's data directory and ports if the user did not specify them.

    The function does not create the directory. Raises MigrateError if a server flag or a source endpoint cannot be
    parsed, or if no free ports are found.
    """
    settings, endpoints = effective_settings(server_flags), split_endpoints(args.source)
    data_dir = args.data_dir or settings.text("data-dir")
    if config_file(server_flags):  # As in etcd, a configuration file replaces all server flags.
        return MemberSettings(
            data_dir or f"{settings.text('name')}.etcd", settings, {}, [*server_flags], [*server_flags]
        )
    data_dir = data_dir or choose_data_dir(endpoints, once=args.once)
    ports = choose_ports(settings, _read_state_file(data_dir), endpoints)
    restart_flags = [*_port_flags(ports), *server_flags]
    return MemberSettings(data_dir, settings, ports, restart_flags, [*_identity_flags(settings, ports), *restart_flags])


def _read_state_file(data_dir: str) -> StateFile | None:
    try:
        return StateFile(Path(data_dir))
    except (MigrateError, OSError):  # The check of the directory reports the problem.
        return None


# -- The data directory -----------------------------------------------------------------------------------------------


def choose_data_dir(endpoints: Sequence[str], *, once: bool) -> str:
    """Return the default data directory for a migration from the cluster at ``endpoints``.

    If the current directory has an unfinished migration from that cluster, return that migration's directory so that
    the migration resumes. The next choice is a completed migration, so that a repeated command is refused instead of
    serving the old cluster's data. Otherwise, return the first unused name among ``migrated.etcd``,
    ``migrated-2.etcd`` and so on.

    ``once`` is true for a one-time copy (``--once``). One-time copies and continuous migrations never reuse each
    other's directories.
    """
    targets = {address_of(normalize_endpoint(each)) for each in endpoints}
    found = {path: _read_state_file(str(path)) for path in sorted(Path().glob("migrated*.etcd"))}
    for state_file in sorted(filter(None, found.values()), key=lambda each: each.state is State.DONE):
        if state_file.state is State.DONE:
            is_same_kind = not once and state_file.get("cutover") is not None
        else:  # A continuous migration may be a standby for disaster recovery. A one-time copy must not take it over.
            is_same_kind = state_file.get("once", False) == once
        urls = known_endpoints(state_file)
        if state_file.state in PRIMARY_STATES:  # Before the cutover, a second mirror of the same cluster is harmless.
            urls += [url for each in known_members(state_file) for url in each["client_urls"]]
        if is_same_kind and targets & set(map(address_of, urls)):
            return str(state_file.data_dir)
    for path, each in found.items():
        if each is None and not once:
            raise MigrateError(
                f"cannot read the migration state in {path}, so that member may already have taken over from this "
                "source. Check that directory and its permissions, or pass --data-dir to start a new migration"
            )
    names = ("migrated.etcd" if number == 1 else f"migrated-{number}.etcd" for number in count(1))
    return next(filter(_is_unused, names))


def _is_unused(name: str) -> bool:
    """Return whether a new migration can use the directory ``name``.

    The directory must be missing or empty, or hold only the state of a migration that never connected to its source.
    """
    if not os.path.lexists(name):
        return True
    try:
        if lock_holder(name):
            return False
        contents, state_file = classify_directory(name), _read_state_file(name)
        has_no_data = contents.kind is DirKind.MIRROR and not contents.has_member
        return not os.listdir(name) or (has_no_data and state_file is not None and state_file.get("cluster") is None)
    except OSError:
        return False


# -- The addresses ----------------------------------------------------------------------------------------------------


def choose_ports(settings: Settings, state_file: StateFile | None, endpoints: Sequence[str]) -> dict[str, int]:
    """Choose the client port and the peer port of the new member, except for ports that the user specified.

    A resumed migration keeps its previous ports, because clients may already use them.
    """
    offsets = {
        kind: offset
        for kind, offset, flags in (("client", 0, CLIENT_FLAGS), ("peer", 1, PEER_FLAGS))
        if settings.explicit.isdisjoint(flags)
    }
    saved = {} if state_file is None else state_file.get("ports", {})
    if state_file is not None and state_file.state in PRIMARY_STATES:
        saved = {kind: DEFAULT_PORT + offset for kind, offset in offsets.items()} | saved
    ports = {kind: saved[kind] for kind in offsets if kind in saved}
    avoided = {*_source_ports(endpoints), *_specified_ports(settings), *ports.values()}
    for first in CLIENT_PORTS:
        missing = {kind: first + offset for kind, offset in offsets.items() if kind not in ports}
        if all(port not in avoided and _is_free(port) for port in missing.values()):
            return ports | missing
    raise MigrateError(
        "cannot find free ports; pass --listen-client-urls, --advertise-client-urls and --listen-peer-urls"
    )


def _source_ports(endpoints: Iterable[str]) -> Iterator[int]:
    """Yield the ports that the source cluster uses on this machine.

    For each local endpoint, these are the client port and the next higher port, which is usually the peer port.
    The new member must avoid these ports even while the source cluster is down.
    """
    for endpoint in endpoints:
        host, _, port = normalize_endpoint(endpoint).rpartition(":")
        if port.isdecimal() and (host == "0.0.0.0" or is_loopback_host(host.strip("[]"))):
            yield from (int(port), int(port) + 1)


def _specified_ports(settings: Settings) -> Iterator[int]:
    for name in settings.explicit & {"listen-client-urls", "listen-client-http-urls", "listen-peer-urls"}:
        with suppress(ValueError):  # The validation of the configuration reports an invalid port.
            yield from (url.port for url in settings.urls(name) if not url.is_socket)


def _is_free(port: int) -> bool:
    """Return whether the port is unused on every address of this machine.

    Checking one address is not enough. If two servers used the same port on different addresses, a client could connect
    to the wrong server.
    """
    try:
        bind(Address("http", "", port), listen=False).close()
    except CannotListen:
        return False
    return True


@contextmanager
def reserve_ports(ports: Iterable[int]) -> Iterator[None]:
    """Keep the ports bound inside the ``with`` block.

    This prevents other migrations from choosing the same ports while this migration copies its data. The sockets do not
    listen, so connections to the ports are refused.
    """
    with ExitStack() as sockets:
        for port in ports:
            with suppress(OSError):  # The member reports a port that is in use.
                sockets.enter_context(socket.socket()).bind((LOOPBACK, port))
        yield


def _port_flags(ports: dict[str, int]) -> list[str]:
    flags = []
    if ports.get("client", DEFAULT_PORT) != DEFAULT_PORT:
        flags += [f"--{name}=http://{LOOPBACK}:{ports['client']}" for name in CLIENT_FLAGS]
    if ports.get("peer", DEFAULT_PORT + 1) != DEFAULT_PORT + 1:
        flags.append(f"--listen-peer-urls=http://{LOOPBACK}:{ports['peer']}")
    return flags


def _identity_flags(settings: Settings, ports: dict[str, int]) -> list[str]:
    """Return the flags that make the member advertise the peer URLs on which it listens."""
    if "initial-cluster" in settings.explicit:
        return []
    flags, urls = [], settings.urls("initial-advertise-peer-urls")
    if "initial-advertise-peer-urls" not in settings.explicit:
        urls = settings.urls("listen-peer-urls")
        if ports.get("peer", DEFAULT_PORT + 1) != DEFAULT_PORT + 1:
            urls = (parse_url(f"http://{LOOPBACK}:{ports['peer']}"),)
        if any(url.is_socket or url.hostname in WILDCARDS for url in urls):  # The server's own rules apply.
            return []
        flags.append(f"--initial-advertise-peer-urls={','.join(map(str, urls))}")
    return [*flags, f"--initial-cluster={single_node_cluster(settings.text('name'), urls)}"] if urls else []
