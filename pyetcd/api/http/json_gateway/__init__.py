"""The JSON gateway, which translates HTTP requests under ``/v3/`` into calls to the gRPC services.

Its behavior is described in docs/protocol/http.md#json-gateway. The modules, from the outermost inward:

- gateway.py turns a request into a call, using routes.py, metadata.py, request_body.py and response_body.py.
- call.py is the call object that handlers receive.
- websocket.py and websocket_frames.py implement WebSocket streams.
- scanner.py, tokenizer.py, integer_parsing.py and decode.py convert JSON to protobuf bytes.
- encode.py converts protobuf bytes to JSON.
- message_schema.py describes the messages for both directions, and statuses.py maps the status codes.
"""
