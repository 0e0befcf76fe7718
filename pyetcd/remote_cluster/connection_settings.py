"""The credentials and TLS settings for a cluster, and the connections that use them."""

from __future__ import annotations

import os
import ssl
from collections.abc import Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, field
from functools import lru_cache, partial
from http.client import HTTPException

from pyetcd.command_line.passwords import CredentialsError, read_password
from pyetcd.command_line.redact_args import without_url_passwords
from pyetcd.grpc_client.connection_diagnosis import diagnose
from pyetcd.grpc_client.credentials import BadCertificate, channel_credentials
from pyetcd.grpc_client.endpoints import Endpoint, parse_endpoints
from pyetcd.grpc_client.https import GetResponse, http_get, https_context
from pyetcd.grpc_client.reloading_channels import ReloadingChannels
from pyetcd.grpc_client.reloading_files import ReloadingFiles

from .errors import ClusterError

HTTP_SECONDS = 3.0
# Otherwise, grpcio prints a line for every failed TLS handshake. The tools report the cause themselves.
os.environ.setdefault("GRPC_VERBOSITY", "NONE")


@dataclass(frozen=True, slots=True)
class AccessSettings:
    """The credentials for a cluster: user, password and TLS files. An unset field is "".

    ``server_name`` is the name to expect in the servers' certificates. ``password_file`` is the file from which
    ``password`` was read. ``option_prefix`` is added to the option names in error messages. For example, the prefix
    ``to-`` turns ``--cacert`` into ``--to-cacert``.
    """

    user: str = ""
    password: str = field(default="", repr=False)
    ca: str = ""
    certificate: str = ""
    key: str = ""
    server_name: str = ""
    password_file: str = ""
    option_prefix: str = ""

    def current_password(self) -> str:
        """Return the password that is now in ``password_file``, or ``password`` if that file is unusable."""
        if self.password_file:
            with suppress(CredentialsError, OSError):
                return read_password(self.password_file)
        return self.password

    def parse_endpoints(self, endpoints: Sequence[str]) -> list[Endpoint]:
        """Parse endpoints, and apply the TLS settings to them.

        Raises ClusterError if ``endpoints`` is empty or contains an invalid endpoint.
        """
        found = read_endpoints(endpoints, bool(self.ca or self.certificate or self.server_name))
        return [each._replace(server_name=self.server_name or each.server_name) for each in found]

    def open_channels(self, endpoints: Iterable[Endpoint]) -> ReloadingChannels:
        """Return the gRPC channels to ``endpoints``.

        Raises ClusterError if a required certificate or key is unusable, and OSError if its file cannot be read.
        """
        files = self.ca, self.certificate, self.key
        try:
            return ReloadingChannels(endpoints, ReloadingFiles(files, partial(channel_credentials, *files)))
        except BadCertificate as problem:
            raise ClusterError(str(problem)) from None

    def tls_context(self, *, for_grpc: bool = False) -> ssl.SSLContext:
        """Return a TLS context with the latest usable contents of the TLS files.

        gRPC connections get their own context, because they make it offer HTTP/2, which ``http_get`` cannot speak.

        If the files have never been usable, raises ClusterError for their contents, or OSError if one cannot be read.
        """
        try:
            return _tls_contexts(for_grpc, self.ca, self.certificate, self.key).current()
        except BadCertificate as problem:
            raise ClusterError(str(problem)) from None

    def http_get(self, endpoint: Endpoint, path: str) -> GetResponse | None:
        """Send an unauthenticated HTTP GET request. Return the response, or None if the request fails."""
        try:
            return http_get(endpoint, path, self.tls_context() if endpoint.secure else None, HTTP_SECONDS)
        except (OSError, HTTPException, UnicodeError, ClusterError):
            return None

    def diagnose(self, endpoints: Sequence[Endpoint]) -> list[str]:
        """Diagnose unresponsive endpoints, and return the likely cause of the failure for each endpoint."""
        with ThreadPoolExecutor() as pool:
            return list(pool.map(self._diagnose, endpoints))

    def _diagnose(self, endpoint: Endpoint) -> str:
        try:
            context = https_context(self.ca, self.certificate, self.key) if endpoint.secure else None
        except (BadCertificate, OSError) as problem:
            return str(problem)
        return diagnose(endpoint, context, self.option_prefix, self.certificate)


@lru_cache
def _tls_contexts(_for_grpc: bool, *files: str) -> ReloadingFiles[ssl.SSLContext]:
    return ReloadingFiles(files, partial(https_context, *files))


def read_endpoints(endpoints: Sequence[str], default_tls: bool = False) -> list[Endpoint]:
    """Parse a list of endpoint addresses or URLs. Raises ClusterError if the list is empty or an endpoint is invalid.

    An endpoint without a scheme uses TLS if ``default_tls`` is true or if another endpoint in the list uses TLS.
    """
    try:
        return parse_endpoints(endpoints, default_tls)
    except ValueError as problem:
        raise ClusterError(without_url_passwords(str(problem))) from None
