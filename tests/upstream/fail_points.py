"""Run a command while serving an empty failpoint list on the ports where etcd would serve its failpoints.

``tests/robustness`` skips a server that has no failpoint list. With an empty list, the suite uses only external faults:
killing a process, disrupting the network and replacing a member.

usage: python tests/upstream/fail_points.py COMMAND ARGUMENT...
"""

from __future__ import annotations

import subprocess
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread

PORTS = (12381, 22381, 32381)
"""The failpoint ports that the suite assigns to the first three members."""


class NoFailPoints(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response(200)
        self.send_header("Content-Length", "0")
        self.end_headers()

    def log_message(self, format: str, *arguments: object) -> None:
        """Log nothing, so that requests do not appear in the test output."""


def main() -> int:
    for port in PORTS:
        server = ThreadingHTTPServer(("127.0.0.1", port), NoFailPoints)
        Thread(target=server.serve_forever, daemon=True).start()
    return subprocess.call(sys.argv[1:])


if __name__ == "__main__":
    sys.exit(main())
