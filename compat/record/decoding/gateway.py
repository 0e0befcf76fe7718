"""Decode an HTTP request that is not gRPC. The JSON gateway's messages are converted to protobuf."""

from __future__ import annotations

import json
import re
from typing import Any, Final

from google.protobuf import json_format
from pyetcd.pb.gateway_url_paths import GATEWAY_PATHS
from pyetcd.traffic_recording.records import NO_STATUS

from .rpc_recorder import MAX_MESSAGE_BYTES, TOO_LARGE, Headers, Peer, RpcRecorder, Sink, Undecodable, text

UNKNOWN, INVALID_ARGUMENT = 2, 3  # gRPC status codes
MAX_STREAMED_REQUEST_BYTES: Final = 1 << 20
MALFORMED: Final = "a request to the JSON gateway or its response is malformed"
_JSON_ERRORS: Final = (ValueError, LookupError, TypeError, AttributeError, RecursionError, json_format.Error)
_PATH: Final = re.compile(rb"(?:\w+://[^/]*)?([^?#]*)")  # The other parts of a URL can contain secrets.
_DECODER: Final = json.JSONDecoder()


class HttpStream:
    """The decoder for one HTTP request and its response.

    If the request is not for the JSON gateway, its path and outcome are recorded, but its bodies are not.
    """

    def __init__(self, sink: Sink, peer: Peer, verb: bytes, target: bytes, headers: Headers) -> None:
        found = _PATH.match(target)
        path = text(found[1] if found else b"")
        rpc_path = GATEWAY_PATHS.get(path.replace("/v3beta/", "/v3/", 1)) if verb == b"POST" else None
        metadata = {name.removeprefix(b"grpc-metadata-"): value for name, value in headers.items()}
        if b"grpc-metadata-token" not in headers:  # The gateway does not pass on a header with the name "token".
            metadata.pop(b"token", None)
        self._rpc = RpcRecorder(sink, sink.origin(peer, rpc_path or path, "json" if rpc_path else "http", metadata))
        self._method = self._rpc.method
        self._bodies = bytearray(), bytearray()
        self._status = 0

    def data(self, payload: bytes, is_response: bool) -> None:
        if self._method is None or self._rpc.has_ended:
            return
        body = self._bodies[is_response]
        body += payload
        try:
            if len(body) > MAX_MESSAGE_BYTES:
                raise Undecodable(TOO_LARGE)
            if self._method.is_streaming and not is_response:
                self._streamed_requests(body)
            elif self._method.is_streaming and b"\n" in payload:
                self._streamed_responses(body)
        except (Undecodable, *_JSON_ERRORS) as problem:
            self._abandon(problem)

    def response_headers(self, headers: Headers) -> None:
        self._status = int(headers.get(b":status", self._status))

    def end(self, *, is_complete: bool) -> None:
        """End the request. ``is_complete`` is true if the entire response has arrived."""
        if self._rpc.has_ended:
            return
        try:
            if self._method is None:
                self._end_plain(is_complete)
            elif not self._method.is_streaming:
                self._end_unary(is_complete)
            elif is_complete:
                self._streamed_responses(self._bodies[True] + b"\n")
                self._rpc.end(0 if self._status == 200 else NO_STATUS)
            else:
                self._rpc.end(NO_STATUS)
        except (Undecodable, *_JSON_ERRORS) as problem:
            self._abandon(problem)

    def _end_plain(self, is_complete: bool) -> None:
        code = NO_STATUS if not is_complete else UNKNOWN if self._status >= 400 else 0
        self._rpc.end(code, f"HTTP status {self._status}" if code == UNKNOWN else "")

    def _end_unary(self, is_complete: bool) -> None:
        request, response = (body.decode().strip() for body in self._bodies)
        self._convert(_DECODER.raw_decode(request)[0] if request else {}, is_response=False)
        if not is_complete:
            self._rpc.end(NO_STATUS)
        elif self._status == 200:
            self._convert(json.loads(response), is_response=True)
            self._rpc.end(0)
        else:
            self._fail(json.loads(response))

    def _streamed_requests(self, body: bytearray) -> None:
        while unparsed := body.decode(errors="surrogateescape").lstrip():
            try:
                content, end = _DECODER.raw_decode(unparsed)
            except ValueError:
                if len(body) > MAX_STREAMED_REQUEST_BYTES:
                    raise
                return  # The rest of the message has not arrived yet.
            body[:] = unparsed[end:].encode(errors="surrogateescape")
            self._convert(content, is_response=False)

    def _streamed_responses(self, body: bytearray) -> None:
        *lines, body[:] = body.split(b"\n")
        for line in lines:
            if not line.strip() or self._rpc.has_ended:
                continue
            content = json.loads(line)
            if "result" in content:
                self._convert(content["result"], is_response=True)
            else:
                self._fail(content["error"] if isinstance(content.get("error"), dict) else content)

    def _convert(self, content: Any, *, is_response: bool) -> None:
        assert self._method is not None
        if not isinstance(content, dict):
            raise Undecodable(MALFORMED)
        message = (self._method.response if is_response else self._method.request)()
        json_format.ParseDict(content, message, ignore_unknown_fields=True)
        self._rpc.message(message.SerializeToString(), is_response)

    def _fail(self, error: dict[str, Any]) -> None:
        code, message = int(error.get("code", error.get("grpc_code", 0))), str(error["message"])
        # If the gateway itself has rejected the JSON, the converted request is not what the client sent.
        if code not in range(1, 17) or (code == INVALID_ARGUMENT and not message.startswith("etcdserver: ")):
            raise Undecodable(MALFORMED)
        self._rpc.end(code, message)

    def _abandon(self, problem: Exception) -> None:
        self._rpc.abandon(str(problem) if isinstance(problem, Undecodable) else MALFORMED)
