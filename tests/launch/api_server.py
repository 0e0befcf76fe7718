"""A fake kube-apiserver with a certificate, token authentication and /readyz.

The real API server takes half an hour to build.
"""

from __future__ import annotations

import ssl
import sys
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

from pyetcd.launch.certificates import Authority

FLAGS = dict(word.removeprefix("--").split("=", 1) for word in sys.argv[1:])
TOKEN = Path(FLAGS["token-auth-file"]).read_text().split(",")[0]


class Answer(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        is_good = self.path == "/readyz" and self.headers["Authorization"] == f"Bearer {TOKEN}"
        self.send_response(200 if is_good else 401)
        self.end_headers()
        self.wfile.write(FLAGS["etcd-servers"].encode())


def main() -> None:
    folder = Path(FLAGS["cert-dir"])
    authority = Authority(folder)
    pair = (FLAGS["tls-cert-file"], FLAGS["tls-private-key-file"]) if "tls-cert-file" in FLAGS else authority.server()
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    context.load_cert_chain(*pair)
    server = HTTPServer((FLAGS["bind-address"], int(FLAGS["secure-port"])), Answer)
    server.socket = context.wrap_socket(server.socket, server_side=True)
    (folder / "apiserver.crt").write_text(Path(authority.file).read_text())
    server.serve_forever()


main()
