"""Password hashes are compatible with Go's bcrypt."""

from __future__ import annotations

import pytest

from pyetcd.errors import PasswordTooLong
from pyetcd.state.auth.passwords import allowed_cost, hash_password, verify_password

SALT = bytes(range(16))
BY_GO = {  # from bcrypt.GenerateFromPassword(password, 4) in golang.org/x/crypto v0.53.0
    b"secret": b"$2a$04$pJ8xq64sNs2oaMg09zPilOPuOimtVBRHDzMR3fDn012/d.EhfgNLu",
    b"": b"$2a$04$ZNeJkZpHipobpwgeI4Q6N.CWnzSnT4VXiw/EFtoL3ZRBddDk6isGm",
    b"a\0b": b"$2a$04$pckd966X9SnUGAY6Z2kaBu3MqhGciGBm.8HHRlv2swXhigEu6CPeK",
}


@pytest.mark.parametrize("password", BY_GO)
def test_password_hash_from_etcd_matches_only_the_correct_password(password: bytes) -> None:
    for other, record in BY_GO.items():
        assert verify_password(password, record) is (other == password)


def test_hash_has_the_go_bcrypt_format_and_depends_on_the_salt() -> None:
    record = hash_password(b"secret", 4, SALT)
    assert record.startswith(b"$2a$04$") and len(record) == 60
    assert record == hash_password(b"secret", 4, SALT)
    assert record != hash_password(b"secret", 4, SALT[::-1])
    assert verify_password(b"secret", record) and not verify_password(b"Secret", record)


@pytest.mark.parametrize("password", [b"", b"\0", b"a\0b", "пароль".encode(), b"x" * 72])
def test_passwords_up_to_72_bytes_are_hashed_and_verified(password: bytes) -> None:
    record = hash_password(password, 4, SALT)
    assert verify_password(password, record)
    assert not verify_password(password[:-1] + b"!", record)


def test_password_over_72_bytes_is_rejected_for_hashing_and_truncated_for_comparison() -> None:
    with pytest.raises(PasswordTooLong, match="bcrypt: password length exceeds 72 bytes"):
        hash_password(b"x" * 73, 4, SALT)
    assert verify_password(b"x" * 100, hash_password(b"x" * 72, 4, SALT))


@pytest.mark.parametrize("stored", [b"", b"plain", b"$2a$04$", b"$2a$04$" + b"!" * 53, b"$2a$99$" + b"a" * 53])
def test_malformed_hash_matches_no_password(stored: bytes) -> None:
    assert not verify_password(b"", stored)
    assert not verify_password(stored, stored)


@pytest.mark.parametrize(("given", "used"), [(3, 10), (4, 4), (10, 10), (31, 31), (32, 10), (0, 10)])
def test_bcrypt_cost_out_of_range_defaults_to_ten(given: int, used: int) -> None:
    assert allowed_cost(given) == used
