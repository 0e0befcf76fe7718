"""JWTs of every signing method interoperate with PyJWT, and invalid tokens are rejected."""

from __future__ import annotations

import base64
import json
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from typing import Any

import jwt
import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives import serialization as ser
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, padding, rsa

from pyetcd.errors import InvalidKey, VerifyOnly
from pyetcd.state.auth.caller_identity import Caller
from pyetcd.state.auth.jwt_keys import METHODS, BadTokenOptions, create_signer
from pyetcd.state.auth.jwt_tokens import JWTTokens

NOW = 1_700_000_000.0
SECRET = b"a secret of thirty-two bytes or more, for every digest there is here"


class Wall:
    def __init__(self) -> None:
        self.now = NOW

    def __call__(self) -> float:
        return self.now


RSA = rsa.generate_private_key(65537, 2048)
OTHER_RSA = rsa.generate_private_key(65537, 2048)
EC = {"ES256": ec.SECP256R1(), "ES384": ec.SECP384R1(), "ES512": ec.SECP521R1()}
KEYS: dict[str, Any] = {method: ec.generate_private_key(curve) for method, curve in EC.items()}
KEYS["EdDSA"] = ed25519.Ed25519PrivateKey.generate()
ASYMMETRIC = sorted(METHODS - {"HS256", "HS384", "HS512"})


def key_of(method: str) -> Any:
    return RSA if method[:2] in ("RS", "PS") else KEYS[method]


def private_pem(key: Any, form: ser.PrivateFormat = ser.PrivateFormat.PKCS8) -> bytes:
    return bytes(key.private_bytes(ser.Encoding.PEM, form, ser.NoEncryption()))


def public_pem(key: Any) -> bytes:
    form = ser.PublicFormat.SubjectPublicKeyInfo
    return bytes(key.public_key().public_bytes(ser.Encoding.PEM, form))


def certificate_pem(key: Any) -> bytes:
    name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, "etcd")])
    start = datetime(2020, 1, 1, tzinfo=UTC)
    made = x509.CertificateBuilder(name, name, key.public_key(), 1, start, start + timedelta(days=36500))
    return made.sign(key, hashes.SHA256()).public_bytes(ser.Encoding.PEM)


def tokens(method: str, *, public: bytes = b"", private: bytes | None = None, wall: Wall | None = None) -> JWTTokens:
    if private is None:
        private = SECRET if method.startswith("HS") else private_pem(key_of(method))
    return JWTTokens(method, create_signer(method, public, private), 300.0, wall or Wall())


def foreign(method: str, claims: dict[str, Any], key: Any = None) -> bytes:
    """Return a token that PyJWT has signed."""
    key = key or (SECRET if method.startswith("HS") else key_of(method))
    return jwt.encode(claims, key, algorithm=method).encode()


CLAIMS = {"username": "u", "revision": 5, "exp": int(NOW) + 10}


# -- signing methods --------------------------------------------------------------------------------------------


@pytest.mark.parametrize("method", sorted(METHODS))
def test_pyjwt_accepts_tokens_signed_by_pyetcd(method: str) -> None:
    token = tokens(method).assign("ü<&>", 7, "", 12)
    key = SECRET if method.startswith("HS") else key_of(method).public_key()
    claims = jwt.decode(token, key, algorithms=[method], options={"verify_exp": False})
    assert claims == {"username": "ü<&>", "revision": 7, "exp": int(NOW) + 300}
    assert jwt.get_unverified_header(token) == {"alg": method, "typ": "JWT"}


@pytest.mark.parametrize("method", sorted(METHODS))
def test_tokens_signed_by_pyjwt_are_accepted(method: str) -> None:
    assert tokens(method).find(foreign(method, CLAIMS), 9) == Caller("u", 5)


@pytest.mark.parametrize("method", ASYMMETRIC)
def test_token_provider_with_only_a_public_key_can_verify_tokens_but_cannot_sign_them(method: str) -> None:
    token = tokens(method).assign("u", 5, "", 1).encode()
    reader = tokens(method, public=public_pem(key_of(method)), private=b"")
    assert reader.find(token, 5) == Caller("u", 5)
    with pytest.raises(VerifyOnly, match="auth: token signing attempted with verify-only key"):
        reader.assign("u", 5, "", 1)


@pytest.mark.parametrize("method", ["RS256", "PS384", "ES256"])
def test_certificate_is_accepted_as_a_public_key(method: str) -> None:
    token = tokens(method).assign("u", 5, "", 1).encode()
    assert tokens(method, public=certificate_pem(key_of(method)), private=b"").find(token, 5) == Caller("u", 5)


@pytest.mark.parametrize("method", ["RS256", "ES256"])
def test_traditional_openssl_private_key_format_is_accepted(method: str) -> None:
    old = private_pem(key_of(method), ser.PrivateFormat.TraditionalOpenSSL)
    assert tokens(method, private=old).find(foreign(method, CLAIMS), 5) == Caller("u", 5)


def test_rsa_pss_signature_with_the_maximum_salt_length_is_accepted() -> None:
    data = foreign("PS256", CLAIMS).rpartition(b".")[0]
    longest = padding.PSS(padding.MGF1(hashes.SHA256()), padding.PSS.MAX_LENGTH)
    signature = base64.urlsafe_b64encode(RSA.sign(data, longest, hashes.SHA256())).rstrip(b"=")
    assert tokens("PS256").find(data + b"." + signature, 5) == Caller("u", 5)


def test_hmac_secret_can_be_any_bytes_including_a_pem_file() -> None:
    pem = private_pem(RSA)
    mine = tokens("HS256", private=pem)
    assert mine.find(mine.assign("u", 5, "", 1).encode(), 5) == Caller("u", 5)


@pytest.mark.filterwarnings("error")
def test_short_hmac_secret_is_accepted_without_a_warning() -> None:
    mine = tokens("HS512", private=b"x")
    assert mine.find(mine.assign("u", 5, "", 1).encode(), 5) == Caller("u", 5)


def test_rsa_key_that_is_too_small_for_the_digest_cannot_sign_or_verify() -> None:
    mine = tokens("PS512", private=private_pem(rsa.generate_private_key(65537, 1024)))
    with pytest.raises(InvalidKey):
        mine.assign("u", 1, "", 1)
    assert mine.find(foreign("PS512", CLAIMS), 5) is None


# -- invalid tokens ---------------------------------------------------------------------------------------------


def forged(header: Any, claims: Any, sign: Callable[[bytes], bytes]) -> bytes:
    """Return a token with any header and claims."""
    parts = [base64.urlsafe_b64encode(json.dumps(part).encode()).rstrip(b"=") for part in (header, claims)]
    data = b".".join(parts)
    return data + b"." + base64.urlsafe_b64encode(sign(data)).rstrip(b"=")


def test_token_signed_with_another_algorithm_is_rejected() -> None:
    """This includes the algorithm confusion attack, which uses the public key as an HMAC secret."""
    reader = tokens("RS256", public=public_pem(RSA))
    known = create_signer("HS256", b"", public_pem(RSA))
    assert reader.find(forged({"alg": "HS256", "typ": "JWT"}, CLAIMS, known.sign), 5) is None
    assert reader.find(forged({"alg": "RS256", "typ": "JWT"}, CLAIMS, known.sign), 5) is None
    assert reader.find(foreign("PS256", CLAIMS), 5) is None
    assert reader.find(foreign("RS512", CLAIMS), 5) is None


@pytest.mark.parametrize("algorithm", ["none", "None", "", None, 1, ["RS256"]])
def test_unsigned_token_is_rejected(algorithm: object) -> None:
    for method in ("RS256", "HS256", "ES256", "EdDSA"):
        assert tokens(method).find(forged({"alg": algorithm}, CLAIMS, lambda _: b""), 5) is None


def test_token_signed_with_another_key_is_rejected() -> None:
    assert tokens("RS256").find(foreign("RS256", CLAIMS, OTHER_RSA), 5) is None
    assert tokens("HS256").find(foreign("HS256", CLAIMS, SECRET + b"!"), 5) is None


@pytest.mark.parametrize("method", ["HS256", "RS256", "ES256", "EdDSA"])
def test_token_with_a_changed_byte_is_rejected(method: str) -> None:
    mine = tokens(method)
    token = bytearray(mine.assign("u", 5, "", 1).encode())
    for at in range(0, len(token) - 1, 3):  # the last character has unused bits
        changed = bytearray(token)
        changed[at] = ord("A") if changed[at] != ord("A") else ord("B")
        assert mine.find(bytes(changed), 5) is None, at
    assert mine.find(bytes(token), 5) == Caller("u", 5)


@pytest.mark.parametrize(
    "claims",
    [
        {"revision": 5}, {"username": "u"}, {"username": 1, "revision": 5}, {"username": "u", "revision": "5"},
        {"username": "u", "revision": True}, {"username": "u", "revision": None}, {"username": None, "revision": 5},
        {**CLAIMS, "exp": "soon"}, {**CLAIMS, "nbf": []}, [], "x", None,
    ],
)  # fmt: skip
def test_token_with_missing_or_mistyped_claims_is_rejected(claims: object) -> None:
    mine = create_signer("HS256", b"", SECRET)
    assert tokens("HS256").find(forged({"alg": "HS256"}, claims, mine.sign), 5) is None


JUNK = [b"", b".", b"..", b"...", b"a.b", b"a.b.c", b"e30.e30.e30", b"\xff.\xff.\xff", b"e30=.e30.e30"]


@pytest.mark.parametrize("junk", JUNK)
def test_malformed_token_is_rejected(junk: bytes) -> None:
    for method in ("HS256", "RS256", "ES256", "EdDSA"):
        assert tokens(method).find(junk, 5) is None


@pytest.mark.parametrize("method", sorted(EC))
def test_ecdsa_signature_of_the_wrong_size_is_rejected(method: str) -> None:
    token = foreign(method, CLAIMS)
    data, _, _ = token.rpartition(b".")
    for size in (0, 1, 63, 65, 132, 133):
        bad = base64.urlsafe_b64encode(b"\1" * size).rstrip(b"=")
        assert tokens(method).find(data + b"." + bad, 5) is None


# -- expiration -------------------------------------------------------------------------------------------------


def test_cached_and_uncached_jwts_are_valid_only_between_their_nbf_and_exp_times() -> None:
    token = foreign("HS256", {**CLAIMS, "nbf": int(NOW) - 10})
    wall = Wall()
    seen = tokens("HS256", wall=wall)
    for offset, alive in ((-11, False), (-10, True), (0, True), (9.9, True), (10, False), (11, False), (0, True)):
        wall.now = NOW + offset
        fresh = tokens("HS256", wall=wall)
        assert (seen.find(token, 5) is not None) is alive, offset
        assert (fresh.find(token, 5) is not None) is alive, offset


def test_token_without_exp_never_expires() -> None:
    for claims in ({"username": "u", "revision": 5}, {"username": "u", "revision": 5, "exp": 0, "nbf": 0}):
        wall = Wall()
        mine = tokens("HS256", wall=wall)
        wall.now = NOW * 3
        assert mine.find(foreign("HS256", claims), 5) == Caller("u", 5)


# -- options ----------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("method", ["", "none", "HS1", "ES256K", "rs256", "RS257"])
def test_unknown_signing_method_is_rejected(method: str) -> None:
    with pytest.raises(BadTokenOptions, match="auth: invalid auth options"):
        create_signer(method, b"", SECRET)


@pytest.mark.parametrize("method", sorted(METHODS))
def test_jwt_signer_without_a_public_or_private_key_is_rejected(method: str) -> None:
    with pytest.raises(BadTokenOptions, match="auth: missing key data"):
        create_signer(method, b"", b"")


@pytest.mark.parametrize("method", ["RS256", "ES256", "EdDSA"])
def test_mismatched_public_and_private_keys_are_rejected(method: str) -> None:
    others: dict[str, Any] = {
        "RS256": OTHER_RSA, "ES256": ec.generate_private_key(ec.SECP256R1()),
        "EdDSA": ed25519.Ed25519PrivateKey.generate(),
    }  # fmt: skip
    with pytest.raises(BadTokenOptions, match="auth: public and private keys don't match"):
        create_signer(method, public_pem(others[method]), private_pem(key_of(method)))
    assert create_signer(method, public_pem(key_of(method)), private_pem(key_of(method))).can_sign


@pytest.mark.parametrize(("method", "pem"), [
    ("RS256", private_pem(KEYS["ES256"])), ("ES256", private_pem(RSA)), ("EdDSA", private_pem(RSA)),
    ("RS256", b"no key"), ("ES256", b""), ("EdDSA", public_pem(KEYS["EdDSA"])),
])  # fmt: skip
def test_key_of_the_wrong_type_is_rejected(method: str, pem: bytes) -> None:
    with pytest.raises(BadTokenOptions):
        create_signer(method, b"", pem)


def test_key_on_the_wrong_curve_cannot_sign_or_verify() -> None:
    mine = JWTTokens("ES256", create_signer("ES256", b"", private_pem(KEYS["ES384"])), 300.0, Wall())
    with pytest.raises(InvalidKey, match="key is invalid"):
        mine.assign("u", 1, "", 1)
    assert mine.find(foreign("ES256", CLAIMS), 5) is None
