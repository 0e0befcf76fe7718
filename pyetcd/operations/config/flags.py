"""The table of server flags, with the name, type, default, group, help and level of support of each flag.

The parsers for the command line, the ETCD_* variables and the configuration file all use this table. The ``--help``
output and the ``Config`` class also use the table. For details on the flags, see docs/protocol/flags.md#server-flags.
"""

from __future__ import annotations

from collections.abc import Callable
from enum import Enum
from typing import NamedTuple

from pyetcd.go_compat import flag_values
from pyetcd.go_compat.flag_values import ValueSyntaxError
from pyetcd.go_compat.quote import quote
from pyetcd.operations.config.feature_gates import KNOWN_GATES, WITHOUT_EFFECT, parse_gates
from pyetcd.operations.config.urls import Url, parse_urls

Value = str | int | float | bool | tuple[str, ...] | tuple[Url, ...] | dict[str, bool]


class Support(Enum):
    """The effect that a flag has in pyetcd."""

    SERVED = "served"
    ACCEPTED = "accepted"  # Parsed and validated as in etcd, but with no effect in pyetcd.
    IGNORED = "ignored"  # Obsolete. Both etcd and pyetcd accept any value and ignore it.


class ValueKind(NamedTuple):
    """The value type of a flag, with the function that parses such values.

    ``parse(text, current)`` receives the text to parse and the current value of the flag, and returns the new value.
    The function raises ValueSyntaxError if the text is invalid.
    """

    name: str
    parse: Callable[[str, Value], Value]
    json: str  # The type in the configuration file: string, bool, int, uint, uint32, uint64, []string
    is_boolean: bool = False


def _choice(*allowed: str) -> ValueKind:
    def read(text: str, current: Value) -> Value:
        if text not in allowed:
            raise ValueSyntaxError("invalid value")
        return text

    return ValueKind("choice", read, "string")


def _choices(*allowed: str) -> ValueKind:
    def read(text: str, current: Value) -> Value:
        parts = text.split(",")
        for part in parts:
            if part not in allowed:
                raise ValueSyntaxError(f"invalid value {quote(part)}")
        return text

    return ValueKind("choices", read, "string")


def _read_urls(text: str, current: Value) -> Value:
    # As in etcd, a value that is empty or already in the list leaves the list unchanged.
    assert isinstance(current, tuple)
    if text == "" or text in (str(url) for url in current):
        return current
    return tuple(dict.fromkeys(parse_urls(text.split(","))))


def _read_origins(text: str, current: Value) -> Value:
    assert isinstance(current, tuple)
    if text in current:
        return current
    if text == "*":
        return tuple(sorted({*map(str, current), "*"}))
    return tuple(sorted({str(url) for url in parse_urls(text.split(","))}))


def _read_gates(text: str, current: Value) -> Value:
    assert isinstance(current, dict)
    return parse_gates(text, current)


def _read_size(text: str, current: Value) -> Value:
    from pyetcd.command_line.quantities import parse_size

    try:
        return parse_size(text)
    except ValueError:
        raise ValueSyntaxError("expected a number of bytes with an optional unit, such as 500M or 2GiB") from None


STRING = ValueKind("string", lambda text, _: text, "string")
BOOL = ValueKind("bool", lambda text, _: flag_values.parse_bool(text), "bool", is_boolean=True)
INT = ValueKind("int", lambda text, _: flag_values.parse_int(text), "int")
UINT = ValueKind("uint", lambda text, _: flag_values.parse_uint(text), "uint")
UINT32 = ValueKind("uint32", lambda text, _: flag_values.parse_uint32(text), "uint32")
DURATION = ValueKind("duration", lambda text, _: flag_values.parse_duration(text), "int")
SIZE = ValueKind("size", _read_size, "uint64")
URLS = ValueKind("urls", _read_urls, "string")
ORIGINS = ValueKind("origins", _read_origins, "string")
SET = ValueKind("set", lambda text, _: tuple(sorted(set(text.split(",")))), "string")
LIST = ValueKind("list", lambda text, _: tuple(text.split(",")), "[]string")
GATES = ValueKind("gates", _read_gates, "string")
NOTHING = ValueKind("nothing", lambda text, _: "", "string", is_boolean=True)


class Flag(NamedTuple):
    name: str
    kind: ValueKind
    default: Value
    help: str
    group: str
    support: Support
    default_text: str | None = None  # The default as the help prints it, if that differs from the value.

    @property
    def field(self) -> str:
        """The name of the Config field that holds this flag's value."""
        return self.name.replace("-", "_").replace(".", "_")

    @property
    def env_var(self) -> str:
        """The name of the ETCD_* environment variable that sets this flag."""
        return "ETCD_" + self.name.upper().replace("-", "_")


_rows: list[Flag] = []


def _group(group: str, *rows: tuple[object, ...]) -> None:
    for name, kind, default, status, text, *shown in rows:
        _rows.append(Flag(name, kind, default, text, group, status, *shown))  # type: ignore[arg-type]


def _url(text: str) -> tuple[Url, ...]:
    return parse_urls([text])


S, A = Support.SERVED, Support.ACCEPTED

_group(
    "Member",
    ("name", STRING, "default", S, "Human-readable name of this member."),
    ("data-dir", STRING, "", S, "Directory in which the member stores its data.", "${name}.etcd"),
    (
        "wal-dir",
        STRING,
        "",
        S,
        "Separate directory for the write-ahead log (WAL). If not set, the WAL is stored in the data directory.",
    ),
    (
        "snapshot-count",
        UINT,
        10_000,
        S,
        "Number of applied Raft entries between snapshots. 0 selects the default.",
        "50000",
    ),
    (
        "snapshot-catchup-entries",
        UINT,
        5_000,
        S,
        "Number of Raft entries that are retained so that a slow follower can catch up.",
    ),
    ("heartbeat-interval", UINT, 100, S, "Time between the leader's heartbeats, in milliseconds."),
    (
        "election-timeout",
        UINT,
        1_000,
        S,
        "Time without a heartbeat before a follower starts an election, in milliseconds.",
    ),
    ("initial-election-tick-advance", BOOL, True, S, "Shorten the wait for the first election after startup."),
    ("listen-peer-urls", URLS, _url("http://localhost:2380"), S, "URLs to listen on for traffic from other members."),
    ("listen-client-urls", URLS, _url("http://localhost:2379"), S, "URLs to listen on for gRPC and HTTP clients."),
    (
        "listen-client-http-urls",
        URLS,
        (),
        S,
        "URLs to listen on for HTTP clients. If set, --listen-client-urls serves only gRPC.",
    ),
    (
        "max-snapshots",
        UINT,
        5,
        S,
        "Maximum number of snapshot files to keep, or 0 for no limit. Deprecated since etcd 3.6.",
    ),
    ("max-wals", UINT, 5, S, "Maximum number of WAL files to keep, or 0 for no limit."),
    ("memory-mlock", BOOL, False, S, "Lock the server's memory so that it is never swapped out."),
    (
        "quota-backend-bytes",
        INT,
        0,
        S,
        "Database size at which writes are rejected, in bytes. 0 means 2 GiB, and a negative value means no limit.",
    ),
    ("backend-bbolt-freelist-type", STRING, "map", A, "How etcd's bbolt database tracks free pages."),
    (
        "backend-batch-interval",
        DURATION,
        0.0,
        A,
        "In upstream etcd, the maximum time before a database commit, where 0 means 100ms.",
    ),
    (
        "backend-batch-limit",
        INT,
        0,
        A,
        "In upstream etcd, the maximum number of operations in one database commit, where 0 means 10000.",
    ),
    ("max-txn-ops", UINT, 128, S, "Maximum number of operations in one transaction."),
    ("max-request-bytes", UINT, 1_572_864, S, "Maximum size of a client request, in bytes."),
    (
        "max-concurrent-streams",
        UINT32,
        4_294_967_295,
        S,
        "Maximum number of open gRPC streams on one client connection.",
    ),
    ("grpc-keepalive-min-time", DURATION, 5.0, S, "Minimum time that a client must wait between keepalive pings."),
    (
        "grpc-keepalive-interval",
        DURATION,
        7200.0,
        S,
        "Time between keepalive pings to an idle client. If this flag or --grpc-keepalive-timeout is 0, both flags "
        "use gRPC's defaults: an interval of 2h and a timeout of 20s.",
    ),
    (
        "grpc-keepalive-timeout",
        DURATION,
        20.0,
        S,
        "Time that a client has to respond to a keepalive ping. If this flag or --grpc-keepalive-interval is 0, both "
        "flags use gRPC's defaults: an interval of 2h and a timeout of 20s.",
    ),
    ("socket-reuse-port", BOOL, False, S, "Allow several processes to listen on the same port (SO_REUSEPORT)."),
    (
        "socket-reuse-address",
        BOOL,
        False,
        A,
        "In upstream etcd, allow listening on an address in the TIME_WAIT state (SO_REUSEADDR). pyetcd always sets "
        "SO_REUSEADDR.",
    ),
    ("enable-grpc-gateway", BOOL, True, S, "Serve the API as JSON over HTTP under /v3/."),
    ("raft-read-timeout", DURATION, 5.0, A, "Read timeout for connections between members. The minimum is 5s."),
    ("raft-write-timeout", DURATION, 5.0, A, "Write timeout for connections between members. The minimum is 5s."),
    (
        "feature-gates",
        GATES,
        {},
        S,
        f"Optional features to turn on or off, as NAME=true,NAME=false. The names are {', '.join(KNOWN_GATES)}. "
        f"These gates are accepted for compatibility, with no effect: {', '.join(WITHOUT_EFFECT)}.",
        "",
    ),
)
_group(
    "Clustering",
    (
        "initial-advertise-peer-urls",
        URLS,
        _url("http://localhost:2380"),
        S,
        "URLs at which other members can reach this member.",
    ),
    (
        "initial-cluster",
        STRING,
        "default=http://localhost:2380",
        S,
        "Names and peer URLs of the members at the first startup, as NAME=URL,NAME=URL.",
    ),
    (
        "initial-cluster-state",
        _choice("new", "existing"),
        "new",
        S,
        "Initial cluster state. Use 'new' to bootstrap a cluster, or 'existing' to join a running cluster.",
    ),
    (
        "initial-cluster-token",
        STRING,
        "etcd-cluster",
        S,
        "Unique token that distinguishes a new cluster from other clusters during bootstrap.",
    ),
    ("advertise-client-urls", URLS, _url("http://localhost:2379"), S, "URLs at which clients can reach this member."),
    ("discovery-token", STRING, "", S, "Token that identifies the cluster at the discovery service."),
    ("discovery-endpoints", SET, (), S, "Addresses of the discovery service."),
    ("discovery-dial-timeout", DURATION, 2.0, S, "Timeout for connecting to the discovery service."),
    ("discovery-request-timeout", DURATION, 5.0, S, "Timeout for one request to the discovery service."),
    ("discovery-keepalive-time", DURATION, 2.0, S, "Time between keepalive pings to the discovery service."),
    (
        "discovery-keepalive-timeout",
        DURATION,
        6.0,
        S,
        "Time that the discovery service has to respond to a keepalive ping.",
    ),
    ("discovery-insecure-transport", BOOL, True, S, "Connect to the discovery service without TLS."),
    ("discovery-insecure-skip-tls-verify", BOOL, False, S, "Do not verify the certificate of the discovery service."),
    ("discovery-cert", STRING, "", S, "Client certificate file for the discovery service."),
    ("discovery-key", STRING, "", S, "Private key file for --discovery-cert."),
    ("discovery-cacert", STRING, "", S, "File with the CA certificates that are used to verify the discovery service."),
    ("discovery-user", STRING, "", S, "User for the discovery service, as NAME or NAME:PASSWORD."),
    ("discovery-password", STRING, "", S, "Password for --discovery-user."),
    (
        "discovery-fallback",
        _choice("exit", "proxy"),
        "exit",
        A,
        "Action to take if discovery fails. The only allowed value is 'exit'.",
    ),
    ("discovery-srv", STRING, "", S, "DNS domain whose SRV records list the members."),
    (
        "discovery-srv-name",
        STRING,
        "",
        S,
        "Suffix for the DNS service names that --discovery-srv looks up. For example, 'prod' selects the SRV records "
        "for _etcd-server-ssl-prod and _etcd-server-prod.",
    ),
    (
        "strict-reconfig-check",
        BOOL,
        True,
        S,
        "Reject membership changes that would leave the cluster without a quorum.",
    ),
    (
        "pre-vote",
        BOOL,
        True,
        S,
        "Enable the Raft pre-vote phase, which prevents a rejoining member from disrupting the leader.",
    ),
    (
        "auto-compaction-retention",
        STRING,
        "0",
        S,
        "Amount of history that automatic compaction keeps. In 'periodic' mode, the value is a duration or a number of "
        "hours. In 'revision' mode, the value is a number of revisions. 0 disables automatic compaction.",
    ),
    (
        "auto-compaction-mode",
        STRING,
        "periodic",
        S,
        "How to interpret --auto-compaction-retention. With 'periodic', the retention is a duration. With 'revision', "
        "the retention is a number of revisions.",
    ),
    (
        "v2-deprecation",
        _choices("write-only", "write-only-skip-check", "write-only-drop-data", "gone"),
        "",
        S,
        "With 'write-only-drop-data', import an etcd data directory without its v2 keys instead of refusing it.",
        "write-only",
    ),
)
_group(
    "Security",
    ("cert-file", STRING, "", S, "TLS certificate file that the server presents to clients."),
    ("key-file", STRING, "", S, "Private key file for --cert-file."),
    ("client-cert-auth", BOOL, False, S, "Require a trusted certificate from every client (mutual TLS)."),
    (
        "client-cert-file",
        STRING,
        "",
        A,
        "Certificate file that upstream etcd presents when it acts as a client of its own API. If not set, etcd uses "
        "--cert-file. pyetcd only checks that the certificate and its key are valid.",
    ),
    ("client-key-file", STRING, "", A, "Private key file for --client-cert-file."),
    ("client-crl-file", STRING, "", S, "Certificate revocation list (CRL) file for client certificates."),
    (
        "client-cert-allowed-hostname",
        LIST,
        (),
        S,
        "Accept only client certificates that are valid for one of these host names.",
    ),
    ("trusted-ca-file", STRING, "", S, "File with the CA certificates that are used to verify client certificates."),
    ("auto-tls", BOOL, False, S, "At startup, generate a self-signed certificate for client connections."),
    ("peer-cert-file", STRING, "", S, "TLS certificate file that the server presents to other members."),
    ("peer-key-file", STRING, "", S, "Private key file for --peer-cert-file."),
    (
        "peer-client-cert-auth",
        BOOL,
        False,
        S,
        "Require a trusted certificate from every member that connects (mutual TLS).",
    ),
    (
        "peer-client-cert-file",
        STRING,
        "",
        S,
        "Certificate file that the server presents when it connects to another member. If not set, --peer-cert-file is "
        "used.",
    ),
    ("peer-client-key-file", STRING, "", S, "Private key file for --peer-client-cert-file."),
    ("peer-trusted-ca-file", STRING, "", S, "File with the CA certificates that are used to verify other members."),
    ("peer-cert-allowed-cn", LIST, (), S, "Accept only member certificates that have one of these common names."),
    (
        "peer-cert-allowed-hostname",
        LIST,
        (),
        S,
        "Accept only member certificates that are valid for one of these host names.",
    ),
    (
        "peer-auto-tls",
        BOOL,
        False,
        S,
        "At startup, generate a self-signed certificate for connections between members.",
    ),
    (
        "peer-skip-client-san-verification",
        BOOL,
        False,
        S,
        "Do not check that the address of a connecting member matches its certificate.",
    ),
    (
        "self-signed-cert-validity",
        UINT,
        1,
        S,
        "Validity period of the certificates that --auto-tls and --peer-auto-tls generate, in years.",
    ),
    ("peer-crl-file", STRING, "", S, "Certificate revocation list (CRL) file for member certificates."),
    ("cipher-suites", LIST, (), S, "Allowed TLS cipher suites, in order of preference."),
    (
        "cors",
        ORIGINS,
        ("*",),
        S,
        "Web origins that may send cross-origin (CORS) requests. The value '*' allows all origins.",
    ),
    (
        "host-whitelist",
        SET,
        ("*",),
        S,
        "Host names that HTTP requests may use in the Host header. The value '*' allows all host names.",
    ),
    ("tls-min-version", STRING, "TLS1.2", S, "Minimum TLS version, either 'TLS1.2' or 'TLS1.3'."),
    (
        "tls-max-version",
        STRING,
        "",
        S,
        "Maximum TLS version, either 'TLS1.2' or 'TLS1.3'. If not set, there is no maximum.",
    ),
)
_group(
    "Auth",
    (
        "auth-token",
        STRING,
        "simple",
        S,
        "Type of auth token, either 'simple' or 'jwt'. Append JWT options as 'jwt,NAME=VALUE,NAME=VALUE'.",
    ),
    ("bcrypt-cost", UINT, 10, S, "Cost factor for bcrypt password hashes. Each increment doubles the hashing time."),
    ("auth-token-ttl", UINT, 300, S, "Time to live of a 'simple' auth token, in seconds."),
)
_group(
    "Profiling and Monitoring",
    ("enable-pprof", BOOL, False, S, "Serve profiling data under /debug/pprof/ on the client URLs."),
    ("metrics", STRING, "basic", S, "Level of detail of the Prometheus metrics, either 'basic' or 'extensive'."),
    ("listen-metrics-urls", URLS, (), S, "Additional URLs that serve only metrics and health checks."),
)
_group(
    "Logging",
    ("logger", STRING, "zap", S, "Logger type. Only 'zap' is supported."),
    (
        "log-outputs",
        SET,
        ("default",),
        S,
        "Destinations for the server log, which can be 'default', 'stderr', 'stdout', 'systemd/journal' or file paths.",
    ),
    (
        "log-level",
        STRING,
        "info",
        S,
        "Minimum level to log, which can be 'debug', 'info', 'warn', 'error', 'panic' or 'fatal'.",
    ),
    ("log-format", STRING, "json", S, "Format of the server log, either 'json' or 'console'."),
    ("enable-log-rotation", BOOL, False, S, "Rotate the log file that --log-outputs names."),
    (
        "log-rotation-config-json",
        STRING,
        '{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}',
        S,
        "Log rotation settings as JSON. 'maxsize' is in megabytes, 'maxage' is in days, and 'maxbackups' is a number "
        "of files.",
    ),
    (
        "warning-unary-request-duration",
        DURATION,
        0.3,
        S,
        "Log a warning for each non-streaming request that takes longer than this duration.",
    ),
)
_group(
    "Distributed tracing",
    (
        "enable-distributed-tracing",
        BOOL,
        False,
        S,
        "Send traces to an OpenTelemetry collector. Requires the dependencies of pyetcd's 'tracing' extra.",
    ),
    (
        "distributed-tracing-address",
        STRING,
        "localhost:4317",
        S,
        "Address of the OpenTelemetry collector, as HOST:PORT.",
    ),
    ("distributed-tracing-service-name", STRING, "etcd", S, "Service name that is recorded in traces."),
    ("distributed-tracing-instance-id", STRING, "", S, "Instance ID that is recorded in traces."),
    (
        "distributed-tracing-sampling-rate",
        INT,
        0,
        S,
        "Number of requests to trace out of every million. If a request has a 'traceparent' header, that header "
        "determines whether the request is traced.",
    ),
)
_group(
    "Value cache (specific to pyetcd)",
    (
        "value-cache-bytes",
        SIZE,
        -1,
        S,
        "Memory for values, in bytes or with a unit such as M or GiB. Other values are read from disk. 0 disables "
        "the cache. By default, the cache can use a quarter of the cgroup's memory limit, or of the machine's memory.",
        "",
    ),
)
_group(
    "Access log and traffic recording (specific to pyetcd)",
    (
        "access-log",
        STRING,
        "",
        S,
        "File to which the server writes one JSON line for each request. If not set, there is no access log.",
    ),
    (
        "access-log-max-size",
        SIZE,
        100_000_000,
        S,
        "Size at which the access log is rotated, in bytes or with a unit such as M or GiB. 0 disables rotation.",
        "100M",
    ),
    ("access-log-max-backups", UINT, 5, S, "Maximum number of rotated access log files to keep, or 0 for no limit."),
    (
        "record-dir",
        STRING,
        "",
        S,
        "Directory in which to record client traffic for 'pyetcd compat report' and 'pyetcd compat replay'. The "
        "directory must be new or empty. If this flag is not set, nothing is recorded.",
    ),
    ("record-duration", DURATION, 0.0, S, "Time after which the recording ends. 0 means no limit."),
    (
        "record-max-size",
        SIZE,
        0,
        S,
        "Size at which the recording ends, in bytes or with a unit such as M or GiB. 0 means no limit.",
    ),
    (
        "record-encryption-key-file",
        STRING,
        "",
        S,
        "File with the key that encrypts the recording, as 32 bytes in hex or base64. If not set, the recording is not "
        "encrypted.",
    ),
)
_group(
    "Features",
    (
        "corrupt-check-time",
        DURATION,
        0.0,
        S,
        "Time between corruption checks that compare the data of all members. 0 disables the checks.",
    ),
    (
        "compact-hash-check-time",
        DURATION,
        60.0,
        S,
        "Time between comparisons of the members' compaction hashes. Requires the CompactHashCheck feature gate.",
    ),
    ("compaction-batch-limit", INT, 0, S, "Maximum number of revisions in one compaction batch. 0 means 1000."),
    ("compaction-sleep-interval", DURATION, 0.0, S, "Time to wait between compaction batches. 0 means 10ms."),
    (
        "watch-progress-notify-interval",
        DURATION,
        0.0,
        S,
        "Time between progress notifications to idle watchers. 0 means 10m.",
    ),
    (
        "warning-apply-duration",
        DURATION,
        0.1,
        S,
        "Log a warning for each request that takes longer than this duration to apply.",
    ),
    (
        "bootstrap-defrag-threshold-megabytes",
        UINT,
        0,
        S,
        "Defragment at startup if that frees at least this many megabytes. 0 disables defragmentation at startup.",
    ),
    ("max-learners", INT, 1, S, "Maximum number of learners (non-voting members) in the cluster."),
    (
        "downgrade-check-time",
        DURATION,
        5.0,
        S,
        "Time between downgrade status checks.",
    ),
)
_group(
    "Unsafe feature",
    (
        "force-new-cluster",
        BOOL,
        False,
        S,
        "Remove all other members and start a single-node cluster with the stored data. Use this only to recover "
        "from quorum loss.",
    ),
    (
        "unsafe-no-fsync",
        BOOL,
        False,
        S,
        "Do not wait for writes to reach the disk. A power loss can then cause data loss.",
    ),
)
_group(
    "",
    (
        "compat-release",
        _choice("3.5", "3.6", "3.7"),
        "3.7",
        S,
        "etcd version to emulate, which can be '3.5', '3.6' or '3.7'. Specific to pyetcd.",
    ),
    (
        "inherited-client-urls",
        URLS,
        (),
        S,
        "Client URLs of an old member that this server replaces. When the old member leaves the cluster, this "
        "server starts to listen on these URLs in addition to its own. Identify the old member with "
        "--inherited-from. Specific to pyetcd.",
    ),
    (
        "inherited-from",
        URLS,
        (),
        S,
        "Peer URLs that identify the old member that this server replaces. This server listens on "
        "--inherited-client-urls only after the old member has been removed from the cluster. Specific to pyetcd.",
    ),
    (
        "config-file",
        STRING,
        "",
        S,
        "YAML or JSON configuration file. If set, all other flags and ETCD_* variables are ignored. Durations in the "
        "file are integer nanoseconds, such as 600000000000 for 10m.",
    ),
    ("version", BOOL, False, S, "Print the version in etcd's format and exit."),
    *(
        (name, NOTHING, "", Support.IGNORED, "")
        for name in (
            "cluster-active-size",
            "cluster-remove-delay",
            "cluster-sync-interval",
            "config",
            "force",
            "max-result-buffer",
            "max-retry-attempts",
            "peer-heartbeat-interval",
            "peer-election-timeout",
            "retry-interval",
            "snapshot",
            "v",
            "vv",
            "test.coverprofile",
            "test.outputdir",
        )
    ),
)

FLAGS: dict[str, Flag] = {flag.name: flag for flag in _rows}


def defaults() -> dict[str, Value]:
    """Return a new dictionary with the default value of every flag."""
    return {name: flag.default for name, flag in FLAGS.items()}
