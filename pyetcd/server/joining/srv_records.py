"""Discovers the members of a new cluster from DNS SRV records (``--discovery-srv`` and ``--discovery-srv-name``)."""

from __future__ import annotations

import ipaddress
import socket
import time
from collections.abc import Iterator

import dns.exception
import dns.flags
import dns.message
import dns.query
import dns.rcode
import dns.rdatatype

from pyetcd.operations.config.config import Config
from pyetcd.operations.config.initial_cluster import Resolver
from pyetcd.operations.logs.logger import Logger
from pyetcd.server.joining.dns_and_peer_lookups import ConcurrentResolver
from pyetcd.server.joining.resolvers import ResolverConfig, read_resolv_conf

RESOLVERS = "/etc/resolv.conf"
PORT = 53
EDNS_PAYLOAD_BYTES = 1232
"""The largest UDP response, as in Go. Without EDNS0, a response above 512 bytes needs TCP."""
_SERVICES = (("https", "etcd-server-ssl"), ("http", "etcd-server"))


class NotFound(Exception):
    """The DNS lookup failed. The error message has the same wording as in Go."""


def find_members(config: Config, log: Logger) -> tuple[list[str], str]:
    """Find the cluster's members in DNS SRV records. This call blocks.

    Return ``(members, errors)``: a list of ``name=URL`` strings, and the text of any lookup errors.
    """
    nodes: list[str] = []
    problems = []
    suffix = f"-{config.discovery_srv_name}" if config.discovery_srv_name else ""
    for scheme, kind in _SERVICES:
        service, found, problem = kind + suffix, [], None
        try:
            found = list(_nodes(config, scheme, service))
        except NotFound as error:
            problem = f"error querying DNS SRV records for _{service} {error}"
            problems.append(problem)
        nodes += found
        fields = {
            "service-scheme": scheme,
            "service-name": service,
            "server-name": config.name,
            "discovery-srv": config.discovery_srv,
            "advertise-peer-urls": [str(url) for url in config.initial_advertise_peer_urls],
            "found-cluster": found,
        }
        log.info(f"get cluster for {kind} SRV", fields | ({"error": problem} if problem else {}))
    return nodes, "\n".join(problems)


def _nodes(config: Config, scheme: str, service: str) -> Iterator[str]:
    """Look up the SRV records of ``service``, and yield a ``name=URL`` string for each cluster member.

    SRV records contain no member names. This member recognizes its own records by its advertised peer URLs, and uses
    its configured name for them. The other records are named 0, 1, 2 and so on.
    """
    found = lookup(f"_{service}._tcp.{config.discovery_srv}")
    advertised = config.initial_advertise_peer_urls
    resolve = ConcurrentResolver([*(url.hostname for url in advertised), *(host for host, _ in found)])
    own = {(_address(url.hostname, resolve), int(url.port)): url.scheme for url in advertised}
    number = 0
    for host, port in found:
        address = _address(host, resolve)
        if not address:
            continue
        if (address, port) in own:
            if own[address, port] == scheme:
                yield f"{config.name}={scheme}://{host}:{port}"
            continue
        yield f"{number}={scheme}://{host}:{port}"
        number += 1


def _address(host: str, resolve: Resolver) -> str:
    """Return the IP address of a host, or an empty string if it has none."""
    found = resolve(host)
    try:
        return str(ipaddress.ip_address(found))
    except ValueError:
        return ""


def lookup(name: str) -> list[tuple[str, int]]:
    """Return the hosts and ports of the SRV records, in order of preference.

    Like Go's resolver, which etcd uses, this function tries the name servers and the search domains from resolv.conf
    one at a time. Raises NotFound if no query returns a record, because the name has no SRV records or no name server
    responds.
    """
    resolvers = read_resolv_conf(RESOLVERS)
    problem = ""
    for candidate in resolvers.names(name):
        try:
            return _lookup_one(candidate, resolvers)
        except NotFound as error:
            problem = str(error)
    raise NotFound(f"lookup {name}{problem}")


def _lookup_one(name: str, resolvers: ResolverConfig) -> list[tuple[str, int]]:
    """Return the hosts and ports in the SRV records of ``name``, without trying the search domains.

    Raises NotFound if the name has no SRV records or no name server responds.
    """
    try:
        query = dns.message.make_query(name, dns.rdatatype.SRV, use_edns=0, payload=EDNS_PAYLOAD_BYTES)
    except dns.exception.DNSException:  # a label is empty or too long
        raise NotFound(": no such host") from None
    problem = ""
    for server in [*resolvers.servers] * resolvers.attempts:
        server_label = f"[{server}]" if ":" in server else server
        try:
            records = _records(_send(query, server, resolvers.timeout))
        except OSError as error:
            reason = "i/o timeout" if isinstance(error, TimeoutError) else error.strerror or str(error)
            problem = f" on {server_label}:{PORT}: {reason}"
            continue
        if not records:
            raise NotFound(f" on {server_label}:{PORT}: no such host")
        return records
    raise NotFound(problem)


def _records(response: dns.message.Message) -> list[tuple[str, int]]:
    """Return the SRV targets in a DNS response, or an empty list if the queried name does not exist.

    Raises OSError if the query failed and the caller should try another DNS server.
    """
    if response.rcode() == dns.rcode.NXDOMAIN:
        return []
    if response.rcode() != dns.rcode.NOERROR:
        raise OSError("server misbehaving")
    if not (response.answer or response.additional or response.flags & (dns.flags.AA | dns.flags.RA)):
        raise OSError("lame referral")
    records = [record for records in response.answer if records.rdtype == dns.rdatatype.SRV for record in records]
    records.sort(key=lambda record: (record.priority, -record.weight))
    return [(record.target.to_text().removesuffix("."), record.port) for record in records]


def _send(query: dns.message.Message, server: str, timeout: float) -> dns.message.Message:
    """Send the query over UDP, and repeat it over TCP if the response is truncated.

    Raises TimeoutError if no response arrives within ``timeout`` seconds. Raises OSError if the name server cannot be
    reached or its response cannot be decoded.
    """
    try:
        try:
            return _send_udp(query, server, timeout)
        except dns.message.Truncated:
            return dns.query.tcp(query, server, timeout, PORT, ignore_trailing=True)
    except dns.exception.Timeout:
        raise TimeoutError from None
    except (dns.exception.DNSException, EOFError) as error:
        raise OSError(f"cannot decode the DNS response: {error}") from None


def _send_udp(query: dns.message.Message, server: str, timeout: float) -> dns.message.Message:
    """Send a DNS query over UDP, and return the response.

    Datagrams that are not a response to the query are ignored, because any host could have sent them.

    Unlike ``dns.query.udp``, this function connects the socket, so that a query to a closed port fails immediately
    instead of timing out.
    """
    deadline = time.time() + timeout
    with socket.socket(socket.AF_INET6 if ":" in server else socket.AF_INET, socket.SOCK_DGRAM) as udp:
        udp.connect((server, PORT))
        udp.setblocking(False)
        dns.query.send_udp(udp, query, None, deadline)
        received = dns.query.receive_udp(
            udp, None, deadline, ignore_trailing=True, raise_on_truncation=True, ignore_errors=True, query=query
        )
    response: dns.message.Message = received[0]
    return response
