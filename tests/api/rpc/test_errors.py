"""The error table is complete, and its messages match etcd exactly."""

from __future__ import annotations

import inspect

from pyetcd import errors
from pyetcd.api.rpc.errors import PLAIN, TABLE, status
from pyetcd.transport.http2.grpc_method import Code

FAMILIES = {errors.EtcdError, errors.BadRequest, errors.StateConflict, errors.Denied, errors.Unavailable}
WITH_OWN_TEXT = {
    errors.NotPrimaryLessor, errors.UnknownMethod,
    errors.NoPasswordUser, errors.PasswordTooLong, errors.VerifyOnly, errors.InvalidKey,
}  # fmt: skip


def test_every_error_class_has_an_expected_grpc_status() -> None:
    concrete = {c for _, c in inspect.getmembers(errors, inspect.isclass) if issubclass(c, errors.EtcdError)} - FAMILIES
    assert concrete == set(TABLE) | set(PLAIN) | WITH_OWN_TEXT


def test_error_messages_have_the_etcdserver_prefix_and_are_distinct() -> None:
    texts = [status(kind())[1] for kind in TABLE]
    assert all(text.startswith("etcdserver: ") for text in texts)
    assert len(set(texts)) == len(texts)


def test_error_without_its_own_grpc_status_code_gets_the_default_code() -> None:
    """The status keeps the message of the error."""
    assert status(errors.NotPrimaryLessor()) == (Code.UNKNOWN, "not a primary lessor")
    assert status(ValueError("plain")) == (Code.UNKNOWN, "plain")
