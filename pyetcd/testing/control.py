"""An embedded etcd that tests in other languages control over HTTP (docs/guides/testing/other-languages.md)."""

from __future__ import annotations

import json
import socket
from collections.abc import Callable, Mapping
from http.server import BaseHTTPRequestHandler
from inspect import signature
from typing import Any
from urllib.parse import parse_qsl, urlsplit

from pyetcd import errors
from pyetcd.api.rpc.errors import status
from pyetcd.local_port import LocalPort
from pyetcd.testing.etcd import Etcd
from pyetcd.testing.faults.faults import Lasting

FAULT = "/faults/"
BODY_BYTES = 1 << 20
PRIVATE_NAMES = (".localhost", ".internal", ".test")  # which no web site can have: containers find this machine by one
ACCESS = LocalPort((*PRIVATE_NAMES, socket.gethostname(), ""))  # programs of HTTP/1.0 name no host, browsers always do


def error_named(name: str) -> errors.EtcdError:
    """Return an error of pyetcd.errors.  ValueError when there is none of that name."""
    kind = getattr(errors, name, None)
    if not (isinstance(kind, type) and issubclass(kind, errors.EtcdError)):
        raise ValueError(f"{name} is no error of pyetcd.errors")
    return kind()


FROM_TEXT: Mapping[str, Callable[[str], object]] = {
    "seconds": float,
    "share": float,
    "seed": int,
    "error": error_named,
}
"""Readers of arguments, by name; any other argument is text."""


class Control:
    """An etcd, and what can be done to it by name; ``make`` gives another one for the same address."""

    def __init__(self, make: Callable[[], Etcd]) -> None:
        self._make = make
        self._lasting: dict[str, Lasting] = {}
        self.etcd = make().start()

    def state(self) -> dict[str, object]:
        running = self.etcd.is_running
        waiting = self.etcd.waiting_calls if running else 0
        return {"url": self.etcd.url, "running": running, "waiting_calls": waiting, "faults": list(self._lasting)}

    def begin(self, path: str, arguments: Mapping[str, str]) -> None:
        """Do something, or begin a fault.

        Raises LookupError for a path that does not exist, and ValueError or TypeError for wrong arguments.
        """
        work = self._faults()[path] if path.startswith(FAULT) else self._actions()[path]
        given = signature(work).bind(**{name: FROM_TEXT.get(name, str)(text) for name, text in arguments.items()})
        self.end(path)
        done = work(*given.args, **given.kwargs)
        if isinstance(done, Lasting):
            self._lasting[path] = done

    def end(self, path: str) -> None:
        """End a fault that lasts; "/faults/" ends all of them.  Raises LookupError for a path that does not exist."""
        if path not in (FAULT, *self.paths()):
            raise LookupError
        for name in [name for name in self._lasting if path in (FAULT, name)]:
            self._lasting.pop(name).end()

    def paths(self) -> list[str]:
        return [*self._actions(), *self._faults()]

    def reset(self) -> None:
        """Put a new etcd in the place of this one, without keys and without faults."""
        self.etcd.close()
        self._lasting.clear()
        self.etcd = self._make().start()

    def _actions(self) -> dict[str, Callable[..., object]]:
        etcd = self.etcd
        return {
            "/reset": self.reset,
            "/advance": etcd.advance,
            "/load": etcd.load,
            "/stop": etcd.stop,
            "/start": etcd.start,
            "/restart": etcd.restart,
        }

    def _faults(self) -> dict[str, Callable[..., object]]:
        faults = self.etcd.faults
        return {FAULT + name: getattr(faults, name) for name in dir(faults) if not name.startswith("_")}


class ControlRequest(BaseHTTPRequestHandler):
    """GET tells how it is, POST does something or begins a fault, DELETE ends it.

    Arguments are in the query or in the body, as of a form.
    """

    timeout = 2.0  # seconds: one connection is served after the other, and browsers open some that they do not use

    def __init__(self, control: Control, *connection: Any) -> None:
        self._control = control
        super().__init__(*connection)

    def do_GET(self) -> None:
        """Change nothing: images and links of other sites make such requests, too."""
        self._do(lambda body: None)

    def do_POST(self) -> None:
        url = urlsplit(self.path)
        self._do(lambda body: self._control.begin(url.path, dict(parse_qsl(url.query) + parse_qsl(body))))

    def do_DELETE(self) -> None:
        self._do(lambda body: self._control.end(self.path))

    def _do(self, work: Callable[[str], object]) -> None:
        try:
            body = self._body()  # before any answer: a connection that ends with something unread loses it
            if refusal := ACCESS.refusal(self.headers):
                self._answer(refusal.status, {"error": refusal.reason})
                return
            work(body)
        except LookupError:
            self._answer(404, {"error": f"{self.path} is none of {' '.join(self._control.paths())}"})
        except errors.EtcdError as error:
            self._answer(400, {"error": status(error)[1]})
        except (TypeError, ValueError, OSError, RuntimeError) as error:
            self._answer(400, {"error": str(error)})
        else:
            self._answer(200, self._control.state())

    def _body(self) -> str:
        """Return the request's body.  Raises ValueError when it is too large, or no text."""
        size = int(self.headers.get("Content-Length", 0))
        if not 0 <= size <= BODY_BYTES:
            raise ValueError(f"arguments of {size} bytes are not taken")
        return self.rfile.read(size).decode()

    def _answer(self, code: int, content: dict[str, object]) -> None:
        body = json.dumps(content).encode() + b"\n"
        self.send_response(code)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, format: str, *arguments: Any) -> None:
        """Write nothing: a test that fails says so itself."""
