"""Stands in for kube-apiserver, and prints its process ID after it has answered a health check."""

import os
import ssl
import sys
from http.server import BaseHTTPRequestHandler
from socketserver import TCPServer


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok")
        self.rfile.read()
        print(os.getpid(), flush=True)


if __name__ == "__main__":
    certificate, key, port = sys.argv[1:]
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)
    TCPServer.allow_reuse_address = True
    with TCPServer(("127.0.0.1", int(port.removeprefix("--secure-port="))), Handler) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        server.serve_forever()
