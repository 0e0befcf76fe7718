#!/usr/bin/env python3
"""Run HAProxy as a fixed address for etcd's clients, and hold their requests during a cutover or rollback.

  etcd_proxy.py run --listen 127.0.0.1:12379 --members http://10.0.0.1:2379 &
  pyetcd migrate cutover --hold-command 'etcd_proxy.py hold' --route-command 'etcd_proxy.py route'

HAProxy carries all traffic. This script owns the listening socket, so new connections wait in the kernel's queue while
HAProxy is stopped. The script needs HAProxy 2.6 or later and Python 3, but not pyetcd.
See docs/guides/migration/hold-clients.md.
"""

from __future__ import annotations

import argparse
import fcntl
import os
import re
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

# These files are in --dir, which becomes the working directory because the path of a Unix socket must be short.
CONTROL_SOCKET, HAPROXY_SOCKET, CONFIGURATION, SAVED_ROUTE = "control.sock", "haproxy.sock", "haproxy.cfg", "route"
TLS_OPTIONS = {
    "cert-file": ("server.pem", "Serve TLS with this certificate."),
    "key-file": ("server.pem.key", "Use this key for --cert-file."),
    "trusted-ca-file": ("clients-ca.pem", "Require a client certificate from this CA."),
    "cacert": ("members-ca.pem", "Verify the members with this CA."),
    "cert": ("client.pem", "Present this certificate to the members."),
    "key": ("client.pem.key", "Use this key for --cert."),
}
REQUIRED_WITH = (
    ("cert-file", "key-file"), ("key-file", "cert-file"), ("cert", "key"), ("key", "cert"),
    ("trusted-ca-file", "cert-file"),
    ("cert", "trusted-ca-file"),  # Otherwise, the proxy would lend its certificate to anonymous clients.
)  # fmt: skip
ENDLESS_CALLS = (
    "Watch/Watch Lease/LeaseKeepAlive Lock/Lock Election/Campaign Election/Observe Health/Watch "
    "/watch /lock/lock /election/campaign /election/observe"
)
ADDRESS = re.compile(r"(?:(https?)://)?([a-z0-9_.-]+|\[[0-9a-f:.]+\]):([0-9]{1,5})/?")
HELD, OK = "held", "ok"
MAX_SOCKETS = 65_535  # The limit on open files and net.core.somaxconn can lower this value.
POLL_SECONDS = 0.005
RESPONSE_SECONDS = 60.0


class ProxyError(Exception):
    """A failure whose message is meant for the operator."""


class Address(NamedTuple):
    scheme: str
    host: str
    port: int


def parse_address(text: str) -> Address:
    found = ADDRESS.fullmatch(text.strip().lower())
    if not found or not 0 < int(found[3]) < 65536:
        raise ProxyError(f"{text!r} is not a valid address; use a form such as 10.0.0.1:2379 or https://etcd1:2379")
    return Address(found[1] or "", found[2].strip("[]"), int(found[3]))


def parse_members(urls: str) -> list[Address]:
    members = {parse_address(url) for url in urls.split(",") if url.strip()}
    if not members:
        raise ProxyError("the list of members is empty; pass their client URLs in --members or PYETCD_PRIMARY")
    return sorted(members)


def server_options(options: argparse.Namespace, member: Address, *, is_grpc: bool) -> str:
    if member.scheme == "http" or not (member.scheme or options.cacert):
        return "proto h2" if is_grpc else ""
    if not options.cacert:
        raise ProxyError(f"{member.host}:{member.port} uses TLS; restart the proxy with --cacert or --tcp")
    text = f"ssl verify required ca-file members-ca.pem alpn {'h2' if is_grpc else 'http/1.1'}"
    if not re.fullmatch(r"[0-9.]+|.*:.*", member.host):  # HAProxy cannot verify an IP address.
        text += f" sni str({member.host}) verifyhost {member.host}"
    return text + (" crt client.pem" if options.cert else "")


def configuration(options: argparse.Namespace, listener: int, members: list[Address]) -> str:
    bind = f"  bind fd@{listener}"
    if options.cert_file:
        bind += " ssl crt server.pem alpn h2,http/1.1"
    if options.trusted_ca_file:
        bind += " ca-file clients-ca.pem verify required"
    lines = [
        "global",
        f"  fd-hard-limit {MAX_SOCKETS}",
        f"  stats socket unix@{HAPROXY_SOCKET} level admin",
        "  tune.h2.max-concurrent-streams 10000",
        "defaults",
        f"  mode {'tcp' if options.tcp else 'http'}",
        "  timeout connect 5s",
        "  timeout client 24d",  # A watch can be silent for any length of time.
        "  timeout server 24d",
        "  option tcpka",
        "  option redispatch 1",
        "  balance roundrobin",
        "frontend clients",
        bind,
    ]
    servers = [f"  server m{n} {member.host}:{member.port}" for n, member in enumerate(members)]
    if options.tcp:
        return "\n".join([*lines, "  default_backend tcp", "backend tcp", *(f"{each} check" for each in servers), ""])
    lines += [
        "  option idle-close-on-response",
        "  acl grpc req.hdr(content-type) -m beg application/grpc",
        f"  acl endless path_end {ENDLESS_CALLS}",
        "  acl endless req.hdr(upgrade) -i websocket",
        "  use_backend grpc_streams if grpc endless",
        "  use_backend grpc_calls if grpc",
        "  use_backend json_streams if endless",
        "  default_backend json_calls",
    ]
    for backend in ("json_calls", "json_streams", "grpc_calls", "grpc_streams"):
        is_grpc = backend.startswith("grpc")
        lines.append(f"backend {backend}")
        if not is_grpc:  # HTTP/1.1 has no GOAWAY, so closing an idle connection would race with its next request.
            lines.append("  option httpclose")
        for n, member in enumerate(members):
            health = "check" if backend == "json_calls" else f"track json_calls/m{n}"
            lines.append(f"{servers[n]} {health} {server_options(options, member, is_grpc=is_grpc)}")
    return "\n".join([*lines, ""])


def ask_haproxy(connection: socket.socket, command: str) -> bytes:
    """Run a command of the runtime API in interactive mode. Raises OSError if HAProxy has exited."""
    connection.sendall(f"{command}\n".encode())
    response = bytearray()
    while not response.endswith(b"\n> "):
        if not (part := connection.recv(1 << 16)):
            raise ConnectionResetError("HAProxy closed its runtime API")
        response += part
    return bytes(response)


def connect_to_haproxy(connection: socket.socket) -> None:
    connection.settimeout(RESPONSE_SECONDS)
    connection.connect(HAPROXY_SOCKET)
    ask_haproxy(connection, "prompt")


def log(text: str) -> None:
    with suppress(OSError):  # A closed terminal or pipe must not turn a finished route into a failure.
        print(text, flush=True)


def require_no_orphan() -> None:
    with suppress(OSError), socket.socket(socket.AF_UNIX) as connection:
        connect_to_haproxy(connection)
        if found := re.search(rb"\nPid: (\d+)", ask_haproxy(connection, "show info")):
            raise ProxyError(
                "the HAProxy of a killed proxy still serves the clients, but cannot hold them; "
                f"run 'kill {int(found[1])}', and start the proxy again"
            )


def save_route(text: str) -> None:
    """Save the route durably, so that a restarted proxy never returns to a former primary."""
    with open(f"{SAVED_ROUTE}.new", "w") as file:
        print(text, file=file, flush=True)
        os.fsync(file)
    os.replace(file.name, SAVED_ROUTE)
    directory = os.open(".", os.O_RDONLY)
    try:
        os.fsync(directory)
    finally:
        os.close(directory)


class Supervisor:
    """Runs at most one HAProxy process on the listening socket."""

    def __init__(self, options: argparse.Namespace, program: str, listener: socket.socket) -> None:
        self._options, self._program, self._listener = options, program, listener
        self._process: subprocess.Popen[bytes] | None = None
        self._members: list[Address] = []

    def execute(self, request: str) -> None:
        """Hold the clients if the request is HELD, and otherwise route them to the URLs in the request."""
        if request == HELD:
            save_route(HELD)
            self._drain()
        elif (members := parse_members(request)) != self._members or not self._process or self.has_crashed():
            Path(CONFIGURATION).write_text(configuration(self._options, self._listener.fileno(), members))
            if self._process:  # A mistake must not end a route that works.
                self._check_configuration()
                self._drain()
            save_route(request)
            self.start()
            self._members = members
        log("The clients are held." if request == HELD else f"The clients are routed to {request}.")

    def has_crashed(self) -> bool:
        return self._process is not None and self._process.poll() is not None

    def _check_configuration(self) -> None:
        command = [self._program, "-c", "-f", CONFIGURATION]
        done = subprocess.run(command, pass_fds=[self._listener.fileno()], capture_output=True, text=True, check=False)
        if done.returncode:
            Path(CONFIGURATION).write_text(configuration(self._options, self._listener.fileno(), self._members))
            raise ProxyError(f"HAProxy rejected the route; check the addresses and certificates:\n{done.stderr}")

    def start(self) -> None:
        command = [self._program, "-db", "-f", CONFIGURATION]
        self._process = subprocess.Popen(command, stdin=subprocess.DEVNULL, pass_fds=[self._listener.fileno()])
        while self._process.poll() is None:
            with suppress(ConnectionError, FileNotFoundError), socket.socket(socket.AF_UNIX) as connection:
                connect_to_haproxy(connection)
                return
            time.sleep(POLL_SECONDS)
        raise ProxyError(f"HAProxy exited with status {self._process.returncode}; see the output of the 'run' command")

    def _drain(self) -> None:
        """Tell the clients to reconnect, wait for the running calls, and then close the remaining streams."""
        if self._process and not self._options.tcp:
            with suppress(OSError), socket.socket(socket.AF_UNIX) as connection:
                connect_to_haproxy(connection)  # A stopping process accepts no new connection.
                self._process.send_signal(signal.SIGUSR1)
                began = busy_at = time.monotonic()
                while True:
                    time.sleep(4 * POLL_SECONDS)
                    if calls := ask_haproxy(connection, "show sess").count(b"_calls "):
                        busy_at = time.monotonic()
                    if time.monotonic() > min(busy_at + self._options.grace, began + self._options.drain_timeout):
                        break
                if calls:
                    log(f"--drain-timeout has passed, so {calls} running calls are interrupted.")
        self.stop()

    def stop(self) -> None:
        if self._process:
            self._process.kill()
            self._process.wait()
            self._process = None


def tls_files(options: argparse.Namespace) -> dict[str, Path]:
    """Return the absolute path of each TLS file, by the name of its option."""
    values = {name: getattr(options, name.replace("-", "_")) for name in TLS_OPTIONS}
    files = {name: Path(value).absolute() for name, value in values.items() if value is not None}
    for name, other in REQUIRED_WITH:
        if name in files and other not in files:
            raise ProxyError(f"--{name} requires --{other}; pass both options")
    for name, file in files.items():
        if options.tcp:
            raise ProxyError(f"--tcp passes TLS through to the members; remove --{name}")
        if not file.is_file():
            raise ProxyError(f"--{name} names {values[name]!r}, which is not a file; check the path")
    return files


def enter_directory(directory: Path, files: dict[str, Path]) -> None:
    """Lock the directory, and link the TLS files under the names that HAProxy expects."""
    os.umask(0o077)
    directory.mkdir(parents=True, exist_ok=True)
    os.chdir(directory)
    if os.listdir() and not Path("proxy.lock").exists():
        raise ProxyError(f"{directory} contains other files; pass an empty or new directory in --dir")
    try:
        fcntl.flock(os.open("proxy.lock", os.O_CREAT | os.O_RDWR, 0o600), fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        raise ProxyError(f"another proxy uses {directory}; give each proxy its own --dir") from None
    Path(CONTROL_SOCKET).unlink(missing_ok=True)
    for name, file in files.items():
        link = Path(TLS_OPTIONS[name][0])
        if link.is_symlink():
            link.unlink()
        link.symlink_to(file)


def run(options: argparse.Namespace) -> None:
    program = shutil.which("haproxy") or shutil.which("/usr/sbin/haproxy")
    if not program:
        raise ProxyError("haproxy is not in PATH; install HAProxy 2.6 or later")
    program, (_, host, port) = os.path.abspath(program), parse_address(options.listen)
    enter_directory(options.dir, tls_files(options))
    require_no_orphan()
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    listener = socket.create_server((host, port), family=family, backlog=MAX_SOCKETS)
    supervisor, saved = Supervisor(options, program, listener), Path(SAVED_ROUTE)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    signal.signal(signal.SIGHUP, signal.SIG_IGN)  # HAProxy survives a logout, and would be left without control.
    with suppress(KeyboardInterrupt), socket.socket(socket.AF_UNIX) as control:
        control.bind(CONTROL_SOCKET)
        control.listen()
        control.settimeout(1.0)
        is_first_start = not saved.exists()
        try:
            supervisor.execute(options.members if is_first_start else saved.read_text().strip())
            is_first_start = False
            while True:
                serve_request(control, supervisor)
        finally:
            supervisor.stop()
            if is_first_start:  # The next start must use the corrected --members.
                saved.unlink(missing_ok=True)


def serve_request(control: socket.socket, supervisor: Supervisor) -> None:
    if supervisor.has_crashed():
        with suppress(ProxyError):  # HAProxy has printed the reason.
            supervisor.start()
    with suppress(OSError), control.accept()[0] as connection, connection.makefile("rw", errors="replace") as file:
        connection.settimeout(RESPONSE_SECONDS)
        try:
            supervisor.execute(file.readline().strip())
        except (ProxyError, OSError) as error:
            file.write(str(error))
        else:
            file.write(OK)


def send(directory: Path, request: str) -> None:
    directory = directory.absolute()
    with socket.socket(socket.AF_UNIX) as connection:
        try:
            os.chdir(directory)
            connection.connect(CONTROL_SOCKET)
        except OSError as error:
            raise ProxyError(f"cannot reach a proxy in {directory} ({error}); start it, or check --dir") from None
        connection.sendall(f"{request}\n".encode())
        if (response := connection.makefile().read()) != OK:
            raise ProxyError(response or f"the proxy in {directory} exited; start it again")


def send_to_hosts(options: argparse.Namespace, request: str) -> None:
    """Run the command on all hosts at once. A failure on one host does not stop the others."""
    if not (hosts := options.hosts.replace(",", " ").split()):
        raise ProxyError("--hosts is empty; list the machines that run a proxy")
    words = [os.path.abspath(__file__), options.command, f"--dir={options.dir}"]
    command = shlex.join(words if request == HELD else [*words, f"--members={request}"])
    ssh = ["ssh", "-oBatchMode=yes", "-oConnectTimeout=5", "--"]
    running = [(host, subprocess.Popen([*ssh, host, command], stdin=subprocess.DEVNULL)) for host in hosts]
    if failed := [host for host, process in running if process.wait()]:
        raise ProxyError(f"'{options.command}' failed on {', '.join(failed)}; check SSH and the proxy on those hosts")


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    commands = parser.add_subparsers(dest="command", required=True)
    serve = commands.add_parser("run", help="Run the proxy in the foreground.")
    hold = commands.add_parser("hold", help="Complete the running calls, and make new connections wait.")
    route = commands.add_parser("route", help="Send all clients to other members.")
    for each in (serve, hold, route):
        each.add_argument("--dir", type=Path, default="etcd-proxy", help="Keep the state here (default: %(default)s).")
    for each in (hold, route):
        each.add_argument("--hosts", help="Control the proxies on these comma-separated hosts through SSH.")
    primary = os.environ.get("PYETCD_PRIMARY", "")
    route.add_argument("--members", default=primary, help="Use these client URLs (default: $PYETCD_PRIMARY).")
    serve.add_argument("--listen", required=True, metavar="HOST:PORT", help="Accept clients at this address.")
    serve.add_argument("--members", required=True, help="Use these client URLs, unless --dir has a saved route.")
    serve.add_argument("--tcp", action="store_true", help="Pass TLS through. A hold then interrupts running calls.")
    for name, default, text in (
        ("grace", 0.25, "End the streams when no call has run for this many seconds"),
        ("drain-timeout", 5.0, "Wait at most this many seconds for running calls"),
    ):
        serve.add_argument(f"--{name}", type=float, default=default, help=f"{text} (default: {default}).")
    for name, (_, text) in TLS_OPTIONS.items():
        serve.add_argument(f"--{name}", metavar="FILE", help=text)
    return parser.parse_args()


def main() -> int | str:
    options = parse_arguments()
    try:
        if options.command != "hold":
            parse_members(options.members)
        request = HELD if options.command == "hold" else "".join(options.members.split())
        if options.command == "run":
            run(options)
        elif options.hosts is None:
            send(options.dir, request)
        else:
            send_to_hosts(options, request)
    except (ProxyError, OSError) as error:
        return f"etcd_proxy.py: {error}"
    return 0


if __name__ == "__main__":
    sys.exit(main())
