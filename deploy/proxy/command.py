"""Run HAProxy as a fixed address for etcd's clients, and hold their requests during a cutover or rollback.

  etcd_proxy.py run --listen 127.0.0.1:12379 --members http://10.0.0.1:2379 &
  pyetcd migrate cutover --proxy etcd-proxy

HAProxy carries all traffic, and passes gRPC watches through a second process of this script. The script owns the
listening socket, so new connections wait in the kernel's queue while HAProxy is stopped. The script needs HAProxy 2.6
or later and Python 3.8 or later, but not pyetcd.
See docs/guides/migration/hold-clients.md.
"""

from __future__ import annotations

import argparse
import os
import shutil
import signal
import socket
import sys
from contextlib import suppress
from pathlib import Path

from .addresses import parse_address, parse_members
from .configuration import MAX_SOCKETS
from .control import ControlServer, send, send_to_hosts
from .directory import CONTROL_SOCKET, SAVED_ROUTE, TLS_OPTIONS, enter_directory, tls_files
from .messages import ProxyError
from .runtime_api import require_no_orphan
from .supervisor import HELD, Supervisor
from .watch_relay import RELAY_COMMAND, relay_watches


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
    signal.signal(signal.SIGHUP, signal.SIG_IGN)  # HAProxy survives a logout, and would be left without control.
    with suppress(KeyboardInterrupt), socket.socket(socket.AF_UNIX) as control:
        server = ControlServer(control, supervisor)
        signal.signal(signal.SIGTERM, lambda *_: server.shutdown())
        control.bind(CONTROL_SOCKET)
        control.listen()
        is_first_start = not saved.exists()
        try:
            supervisor.execute(options.members if is_first_start else saved.read_text().strip(), is_startup=True)
            is_first_start = False
            server.serve_forever()
            supervisor.drain()
        finally:
            supervisor.close()
            if is_first_start:  # The next start must use the corrected --members.
                saved.unlink(missing_ok=True)


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.color = False  # Python 3.14 colors a redirected standard error. Older versions lack the argument.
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
    if sys.argv[1:2] == [RELAY_COMMAND]:  # Only RelayProcess uses this command.
        relay_watches(socket.socket(fileno=int(sys.argv[2])))
        return 0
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
