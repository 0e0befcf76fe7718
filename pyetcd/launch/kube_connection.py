"""Send requests to a Kubernetes API server that this process has started."""

import ssl
from http.client import HTTPException, HTTPResponse, HTTPSConnection

type Headers = dict[str, str]


class AdminConnection(HTTPSConnection):
    """Sends requests with the administrator's token, for one thread at a time.

    The methods raise OSError or HTTPException if the connection fails. A request after ``close`` connects again.
    """

    def __init__(self, port: int, token: str, context: ssl.SSLContext, timeout: float) -> None:
        super().__init__("127.0.0.1", port, timeout=timeout, context=context)
        self._authorization = {"Authorization": f"Bearer {token}"}

    def open(self, method: str, path: str, headers: Headers, body: bytes | None = None) -> HTTPResponse:
        """Send a request, and return the response before its body has been read."""
        self.request(method, path, body, self._authorization | headers)
        return self.getresponse()

    def exchange(self, method: str, path: str, headers: Headers, body: bytes | None = None) -> tuple[int, bytes]:
        """Send a request, and return the status code and the body of the response."""
        try:
            response = self.open(method, path, headers, body)
            return response.status, response.read()
        except (OSError, HTTPException):
            self.close()
            raise

    def exchange_with_retry(self, method: str, path: str, headers: Headers, body: bytes | None) -> tuple[int, bytes]:
        """Send a request that is safe to repeat, with a second attempt because the server closes idle connections."""
        try:
            return self.exchange(method, path, headers, body)
        except (OSError, HTTPException):
            return self.exchange(method, path, headers, body)
