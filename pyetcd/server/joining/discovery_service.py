"""Client for etcd's discovery service (``--discovery-endpoints`` and ``--discovery-token``).

The members of a new cluster register under these keys:

  /_etcd/registry/TOKEN/_config/size   the cluster size, which is written beforehand
  /_etcd/registry/TOKEN/members/ID     each member's ``name=URL``; the first to register form the cluster
"""

from __future__ import annotations

import time
from ssl import SSLContext
from typing import Protocol, TypeVar

import grpc

from pyetcd.errors import ConfigError
from pyetcd.go_compat.flag_values import format_duration
from pyetcd.grpc_client.channel import open_channel
from pyetcd.grpc_client.credentials import channel_credentials
from pyetcd.grpc_client.endpoints import Endpoint, parse_endpoints
from pyetcd.operations.config.config import Config
from pyetcd.operations.config.initial_cluster import format_id
from pyetcd.operations.config.urls import split_host_port
from pyetcd.operations.logs.logger import Logger
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.server.joining.skip_tls_verification import TLSTunnel
from pyetcd.transport.tls.certificate_files import TLSError, read_ca_certs, read_pair
from pyetcd.transport.tls.client_contexts import ClientContexts
from pyetcd.transport.tls.contexts import check_settings
from pyetcd.transport.tls.settings import TLSInfo

_POLL_SECONDS = 0.5  # the polling interval while waiting for the other members
_MAX_BACKOFF = 256.0


class Message(Protocol):
    def SerializeToString(self) -> bytes: ...

    @classmethod
    def FromString(cls, data: bytes, /) -> Message: ...


Reply = TypeVar("Reply", bound=Message)


class DiscoveryService:
    """A client of the discovery service, which a new member uses during startup.

    Every request blocks and is retried indefinitely.
    """

    def __init__(self, config: Config, log: Logger) -> None:
        """Create the client. Raises ConfigError if an endpoint or a certificate cannot be used."""
        self._config = config
        self._log = log
        self._prefix = f"/_etcd/registry/{config.discovery_token}"
        self._logged: set[str] = set()  # members that have already been logged
        self._tunnels: list[TLSTunnel] = []
        try:
            credentials = _credentials(config)
            endpoints = parse_endpoints(config.discovery_endpoints, default_tls=_uses_tls(config))
        except (TLSError, ValueError) as problem:
            raise ConfigError(f"failed to join discovery cluster ({problem})") from None
        self._channels = [self._channel(each, credentials) for each in endpoints]

    def __enter__(self) -> DiscoveryService:
        return self

    def __exit__(self, *_: object) -> None:
        for channel in self._channels:
            channel.close()
        for tunnel in self._tunnels:
            tunnel.close()

    def _channel(self, endpoint: Endpoint, credentials: grpc.ChannelCredentials) -> grpc.Channel:
        config = self._config
        options = {
            "grpc.keepalive_time_ms": int(config.discovery_keepalive_time * 1000),
            "grpc.keepalive_timeout_ms": int(config.discovery_keepalive_timeout * 1000),
        }
        if endpoint.secure and config.discovery_insecure_skip_tls_verify and not endpoint.target.startswith("unix:"):
            host, port = split_host_port(endpoint.target)
            tunnel = TLSTunnel(host, int(port), _unverified_context(config), self._unreachable)
            self._tunnels.append(tunnel)
            endpoint = Endpoint(tunnel.address, secure=False)
        return open_channel(endpoint, credentials, options)

    def _unreachable(self, error: Exception) -> None:
        self._log.warn("failed to connect to the discovery service", error=error)

    def join(self, own_id: int, own_entry: str) -> str:
        """Register this member, wait until all members have registered, and return the value for --initial-cluster.

        ``own_entry`` is this member's part of that value, in the form ``name=URL``. Raises ConfigError if the discovery
        service has no valid cluster size, or if other members have already filled the cluster.
        """
        try:
            cluster = self._join(f"{self._prefix}/members/{format_id(own_id)}", own_entry)
        except ConfigError as error:
            self._log.error("discovery failed to join cluster", error=error)
            raise ConfigError(f"failed to join discovery cluster ({error})") from None
        self._log.info("discovery joined cluster successfully", cluster=cluster)
        return cluster

    def _join(self, key: str, own_entry: str) -> str:
        self._check(key)
        self._request("KV/Put", rpc.PutRequest(key=key.encode(), value=own_entry.encode()), rpc.PutResponse)
        self._log.info("register member itself successfully", {"memberKey": key, "memberInfo": own_entry})
        size, members = self._check(key)
        counts = {"clusterSize": size, "found-peers": len(members)}
        if len(members) < size:
            self._log.info("waiting for peers from discovery service", counts)
        while len(members) < size:
            time.sleep(_POLL_SECONDS)
            members = self._members()
        counts["found-peers"] = len(members)
        self._log.info("found all needed peers from discovery service", counts)
        return ",".join(list(members.values())[:size])

    def _check(self, key: str) -> tuple[int, dict[str, str]]:
        """Return ``(size, members)``: the expected number of members, and the members that have registered so far.

        ``key`` is this member's registration key. Raises ConfigError if other members have already filled the cluster.
        """
        size, members = self._size(), self._members()
        if len(members) >= size and key not in list(members)[:size]:
            raise ConfigError("discovery: cluster is full")
        return size, members

    def _size(self) -> int:
        request = rpc.RangeRequest(key=f"{self._prefix}/_config/size".encode())
        found = self._request("KV/Range", request, rpc.RangeResponse).kvs
        if not found:
            raise ConfigError("discovery: size key not found")
        try:
            size = int(found[0].value)
        except ValueError:
            size = 0
        if size <= 0:
            raise ConfigError("discovery: size key is bad")
        return size

    def _members(self) -> dict[str, str]:
        """Return the members that have registered with the discovery service, in order of registration.

        The result maps each member's etcd key to a string of the form ``name=URL``.
        """
        prefix = f"{self._prefix}/members"
        request = rpc.RangeRequest(key=prefix.encode(), range_end=prefix[:-1].encode() + b"t")
        rows = self._request("KV/Range", request, rpc.RangeResponse).kvs
        found = {}
        for row in sorted(rows, key=lambda row: row.create_revision):
            key, value = row.key.decode(errors="replace").strip(), row.value.decode(errors="replace").strip()
            if "=" in value:
                found[key] = value
            if key not in self._logged:
                self._logged.add(key)
                fields = {"memberKey": key, "memberInfo": value}
                if "=" in value:
                    self._log.info("found peer from discovery service", fields)
                else:
                    self._log.warn("invalid peer info returned from discovery service", fields)
        return found

    # -- calls ----------------------------------------------------------------------------------------------------

    def _request(self, method: str, request: Message, kind: type[Reply]) -> Reply:
        """Send a gRPC request to each discovery endpoint in turn, and return the first successful response.

        ``kind`` is the message class of the response. If all endpoints fail, retry indefinitely with backoff.
        """
        pause = 1.0
        while True:
            for channel in self._channels:
                try:
                    return self._call(channel, method, request, kind)
                except grpc.RpcError as error:
                    self._log.warn(f"the {method} request to the discovery service failed", error=error.details())
            pause = min(2 * pause, _MAX_BACKOFF)
            self._log.warn("retry connecting to discovery service", reason=method, backoff=format_duration(pause))
            time.sleep(pause)

    def _call(self, channel: grpc.Channel, method: str, request: Message, kind: type[Reply]) -> Reply:
        call = channel.unary_unary(
            f"/etcdserverpb.{method}",
            request_serializer=type(request).SerializeToString,
            response_deserializer=kind.FromString,
        )
        seconds = self._config.discovery_dial_timeout + self._config.discovery_request_timeout
        answer: Reply = call(request, timeout=seconds, metadata=self._identity(channel, method))
        return answer

    def _identity(self, channel: grpc.Channel, method: str) -> list[tuple[str, str]]:
        user, password = self._config.discovery_user, self._config.discovery_password
        if not password:  # etcd's help text documents user:password in one flag, but etcd does not implement it
            user, _, password = user.partition(":")
        if not user or method == "Auth/Authenticate":
            return []
        request = rpc.AuthenticateRequest(name=user, password=password)
        return [("token", self._call(channel, "Auth/Authenticate", request, rpc.AuthenticateResponse).token)]


def _uses_tls(config: Config) -> bool:
    """Return whether any discovery TLS flag is set. If so, an endpoint without a scheme uses TLS."""
    files = (config.discovery_cert, config.discovery_key, config.discovery_cacert)
    return any(files) or config.discovery_insecure_skip_tls_verify or not config.discovery_insecure_transport


def _credentials(config: Config) -> grpc.ChannelCredentials:
    """Create gRPC credentials from the discovery TLS flags, after validating the files as etcd does.

    Raises TLSError with etcd's message.
    """
    ca, certificate, key = config.discovery_cacert, config.discovery_cert, config.discovery_key
    if certificate or key:
        check_settings(TLSInfo(cert_file=certificate, key_file=key))
        read_pair(certificate, key)
    if ca:
        read_ca_certs(ca)
    return channel_credentials(ca, certificate, key)


def _unverified_context(config: Config) -> SSLContext:
    """Return a TLS context that accepts any server certificate.

    Raises ConnectionError if the files in --discovery-cert and --discovery-key cannot be loaded.
    """
    own_entry = TLSInfo(cert_file=config.discovery_cert, key_file=config.discovery_key)
    return ClientContexts(own_entry, verify=False).current()
