"""Run the reactor tests of the installed Twisted package on the reactor that ``twistd --reactor=uvloop`` installs.

Some of these tests listen on all interfaces or need a link-local IPv6 address. The program therefore moves into a new
network namespace, which has only a loopback interface. Each test runs in its own process, because a failed test can
leave a reactor running. The output has one line of JSON for each test.

Without patterns, all tests run except those in NOT_APPLICABLE. The TLS tests need pyOpenSSL, which is not installed.

usage: python -m tests.transport.net.twisted_suite [PATTERN...]
"""

from __future__ import annotations

import fcntl
import json
import os
import signal
import socket
import struct
import sys
import tempfile
import unittest
from collections.abc import Iterator
from fnmatch import fnmatch
from importlib import import_module
from ipaddress import ip_address
from typing import Any

from pyetcd.server.process.unused_libraries import leave_out_unused_libraries

MODULES = ("core", "fdset", "process", "socket", "stdio", "tcp", "threads", "time", "udp", "unix")
"""The modules of twisted.internet.test that have tests for every reactor, except the TLS modules."""
IN_NAMESPACE = ("unshare", "--user", "--map-root-user", "--net")
TIMEOUT = 120
_SIOCSIFFLAGS, _SIOCSIFADDR, _IFF_UP = 0x8914, 0x8916, 1
NOT_APPLICABLE = (
    # The uvloop reactor does not add the protocol's log prefix to messages that are logged from dataReceived, because
    # setting the prefix would slow down every read.
    "tcp.*.test_logPrefix",
    # The tests expect a log message with the port number. The uvloop reactor logs only that the protocol factory has
    # started or stopped, without the port number.
    "tcp.*.test_startedListeningLogMessage",
    "tcp.*.test_connectionLostLogMsg",
    # The test calls startTLS, which uvloop's transports do not provide.
    "tcp.*.test_badContext",
    # The tests treat a TCP transport as a file descriptor that is registered with the reactor. uvloop's transports are
    # not registered in this way.
    "tcp.*.test_resumeProducing",
    "tcp.*.test_resumeProducingWhileDisconnected",
    "tcp.AdoptStreamConnectionTestsBuilder.test_*",
    # The tests read attributes such as sessionno and socket. These attributes exist on Twisted's own classes, but are
    # not part of any interface.
    "tcp.*.test_serverAddressTCP*",
    "tcp.*.test_bindAddressLegacyServerDefault",
    # The test expects a small write to fill the buffer. uvloop writes immediately, and pauses a producer only if data
    # remains unsent.
    "tcp.*.test_streamingProducer",
    # The test expects registerProducer to call a pull producer immediately. The uvloop reactor first calls the producer
    # in the next event loop iteration.
    "tcp.*.test_nonStreamingProducer",
    # Writing a str raises TypeError, but not with the message that the test expects.
    "tcp.*.test_writeSequenceWithUnicodeRaisesException",
    # The test expects connectTCP to create its socket before returning. The socket is created in the next event loop
    # iteration.
    "tcp.*.test_closePeerOnEMFILE",
    # The tests need a second user and group, but the Linux user namespace in which they run has only root.
    "process.*.test_changeUID",
    "process.*.test_changeGID",
)


def set_up_loopback() -> None:
    """Enable the loopback interface, and give it a link-local IPv6 address if the kernel supports IPv6."""
    with socket.socket() as control:
        fcntl.ioctl(control, _SIOCSIFFLAGS, struct.pack("16sH22x", b"lo", _IFF_UP))
    if os.path.exists("/proc/net/if_inet6"):
        with socket.socket(socket.AF_INET6) as control:
            request = struct.pack("16sIi", ip_address("fe80::1").packed, 64, socket.if_nametoindex("lo"))
            fcntl.ioctl(control, _SIOCSIFADDR, request)


def refuse_lookups(event: str, arguments: tuple[Any, ...]) -> None:
    """An audit hook that keeps host names from the system's resolver, which may run outside the namespace."""
    if event in ("socket.getaddrinfo", "socket.gethostbyname") and arguments[0] not in (None, "", "localhost"):
        try:
            ip_address(os.fsdecode(arguments[0]))
        except ValueError:
            raise socket.gaierror(socket.EAI_NONAME, f"the test may not resolve {arguments[0]}") from None


def collect() -> Iterator[tuple[str, Any]]:
    """Yield the name and an instance of each test that Twisted runs on all of its reactors."""
    from twisted.internet.test.reactormixins import ReactorBuilder

    from pyetcd.transport.net.reactor.reactor import GlobalReactor

    for module in MODULES:
        for name, case in vars(import_module(f"twisted.internet.test.test_{module}")).items():
            builder, _, reactor = name.rpartition("_")
            if reactor == "SelectReactorTests" and issubclass(case, ReactorBuilder):
                ours = type(builder, (case,), {"reactorFactory": GlobalReactor, "timeout": TIMEOUT / 2})
                for method in unittest.defaultTestLoader.getTestCaseNames(ours):
                    yield f"{module}.{builder}.{method}", ours(method)


def run(test: Any) -> dict[str, str]:
    from twisted.trial.reporter import TestResult

    result = TestResult()
    test.run(result)
    if problems := [failure.getTraceback() for _, failure in (*result.errors, *result.failures)]:
        return {"outcome": "failed", "detail": "\n".join(problems)}
    return {"outcome": "skipped", "detail": str(result.skips[0][1])} if result.skips else {"outcome": "passed"}


def run_in_child(test: Any) -> dict[str, str]:
    with tempfile.TemporaryDirectory() as directory, tempfile.TemporaryFile("w+") as output:
        if (child := os.fork()) == 0:
            try:
                os.chdir(directory)
                os.dup2(2, 1)
                signal.alarm(TIMEOUT)
                print(json.dumps(run(test)), file=output, flush=True)
            finally:
                os._exit(0)
        status = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
        output.seek(0)
        return json.loads(output.read() or "null") or {"outcome": "failed", "detail": f"exit status {status}"}


def main() -> None:
    if os.environ.get("PYETCD_IN_NAMESPACE") != str(os.getpid()):
        command = [*IN_NAMESPACE, *sys.orig_argv]
        os.execvpe(command[0], command, {**os.environ, "PYETCD_IN_NAMESPACE": str(os.getpid())})
    set_up_loopback()
    sys.addaudithook(refuse_lookups)
    leave_out_unused_libraries()
    chosen = sys.argv[1:]
    patterns = chosen or NOT_APPLICABLE
    for name, test in collect():
        if any(fnmatch(name, pattern) for pattern in patterns) == bool(chosen):
            print(json.dumps({"name": name, **run_in_child(test)}), flush=True)


if __name__ == "__main__":
    main()
