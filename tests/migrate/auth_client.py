"""A test client that authenticates, and helpers for Auth requests."""

from __future__ import annotations

from typing import Any

import grpc

from pyetcd.pb import rpc_pb2 as rpc
from tests.migrate.workload import PATIENCE, Client

AUTH = "/etcdserverpb.Auth/"


class User(Client):
    """A client that authenticates, and authenticates again if its token expires on a busy machine."""

    def __init__(self, endpoint: str, name: str, password: str) -> None:
        super().__init__(endpoint)
        self.login = rpc.AuthenticateRequest(name=name, password=password)
        self.log_in()

    def log_in(self) -> None:
        self.metadata = []
        self.metadata = [("token", ask(self, "Authenticate", self.login, rpc.AuthenticateResponse).token)]

    def call(self, path: str, request: Any, answer: Any, timeout: float = PATIENCE) -> Any:
        while True:
            try:
                return super().call(path, request, answer, timeout)
            except grpc.RpcError as error:
                if error.code() is not grpc.StatusCode.UNAUTHENTICATED:
                    raise
                self.log_in()


def ask(client: Client, name: str, request: Any, answer: Any = rpc.AuthEnableResponse) -> Any:
    """Send an Auth request. The response type matters only if the caller reads the response."""
    return client.call(AUTH + name, request, answer)


def add_user(client: Client, name: str, password: str) -> None:
    ask(client, "UserAdd", rpc.AuthUserAddRequest(name=name, password=password))
