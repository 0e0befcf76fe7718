"""Creates JWT signers and verifiers from the PEM keys that ``--auth-token=jwt,…`` specifies."""

from __future__ import annotations

import hmac
from collections.abc import Callable
from typing import Any, Final, Protocol

from pyetcd.errors import InvalidKey

METHODS: Final = {"EdDSA", *[family + bits for family in ("HS", "RS", "PS", "ES") for bits in ("256", "384", "512")]}
_MISSING: Final = "auth: missing key data"
_CURVE_BITS: Final = {"ES256": 256, "ES384": 384, "ES512": 521}


class BadTokenOptions(ValueError):
    """The --auth-token options cannot be used to sign or verify tokens.

    The message matches etcd's message if etcd has the same error.
    """


class Signer(Protocol):
    """The interface of an object that signs and verifies tokens with one key.

    ``can_sign`` is False if only the public key is available.
    """

    can_sign: bool

    def sign(self, data: bytes) -> bytes:
        """Return the signature of ``data``. Raises InvalidKey if the key is unsuitable for the signing method."""

    def verify(self, data: bytes, signature: bytes) -> bool: ...


def signer(method: str, public: bytes, private: bytes) -> Signer:
    """Return the signer for ``sign-method``, ``pub-key`` and ``priv-key``. Raises BadTokenOptions.

    ``public`` and ``private`` are the contents of the key files. The value is empty if the option was not given.
    """
    if method not in METHODS:
        raise BadTokenOptions("auth: invalid auth options")
    if method.startswith("HS"):
        return Hmac(method, private)
    pair = Pair(*_load(_key_kind(method), public, private))
    if method == "EdDSA":
        return Ed25519(pair)
    return Ecdsa(method, pair) if method.startswith("ES") else Rsa(method, pair)


class Pair:
    """An asymmetric key pair. The private key may be None."""

    def __init__(self, private: Any, public: Any) -> None:
        self.private = private
        self.public = public


def _key_kind(method: str) -> str:
    return {"RS": "RSA", "PS": "RSA", "ES": "EC"}.get(method[:2], "Ed")


def _load(kind: str, public: bytes, private: bytes) -> tuple[Any, Any]:
    """Return the private key (or None) and the public key. If both are specified, they must form a key pair."""
    secret = _load_private(kind, private) if private else None
    given_public_key = _load_public(kind, public) if public else None
    if secret is None and given_public_key is None:
        raise BadTokenOptions(_MISSING)
    if secret is None:
        return None, given_public_key
    own = secret.public_key()
    if given_public_key is not None and given_public_key != own:
        raise BadTokenOptions("auth: public and private keys don't match")
    return secret, own


def _load_private(kind: str, pem: bytes) -> Any:
    from cryptography.hazmat.primitives.serialization import load_pem_private_key

    return _checked(kind, "Private", lambda: load_pem_private_key(_normalize_pem(pem), None))


def _load_public(kind: str, pem: bytes) -> Any:
    """Return the public key in a PEM file, which may contain either the key itself or a certificate."""
    from cryptography.hazmat.primitives.serialization import load_pem_public_key
    from cryptography.x509 import load_pem_x509_certificate

    def load() -> Any:
        if b"CERTIFICATE" in pem:
            return load_pem_x509_certificate(_normalize_pem(pem)).public_key()
        return load_pem_public_key(_normalize_pem(pem))

    return _checked(kind, "Public", load)


def _normalize_pem(pem: bytes) -> bytes:
    """Normalize the PEM blocks, because the cryptography library rejects blank lines inside a block."""
    from pyetcd.transport.tls.files import blocks

    return b"".join(text for _, text in blocks(pem)) or pem


def _checked(kind: str, half: str, load: Callable[[], Any]) -> Any:
    from cryptography.exceptions import UnsupportedAlgorithm
    from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa

    wanted: dict[str, tuple[type[Any], type[Any]]] = {
        "RSA": (rsa.RSAPrivateKey, rsa.RSAPublicKey),
        "EC": (ec.EllipticCurvePrivateKey, ec.EllipticCurvePublicKey),
        "Ed": (ed25519.Ed25519PrivateKey, ed25519.Ed25519PublicKey),
    }
    try:
        key = load()
    except (ValueError, TypeError, UnsupportedAlgorithm) as error:
        raise BadTokenOptions(f"cannot read the JWT {half.lower()} key: {error}") from None
    if not isinstance(key, wanted[kind][half == "Public"]):
        raise BadTokenOptions(f"the JWT {half.lower()} key does not match the signing method: expected key type {kind}")
    return key


def _hash(method: str) -> Any:
    from cryptography.hazmat.primitives import hashes

    kinds: dict[str, Any] = {"256": hashes.SHA256, "384": hashes.SHA384, "512": hashes.SHA512}
    return kinds[method[2:]]()


class Hmac:
    """The HMAC signing methods HS256, HS384 and HS512. The raw contents of the private key file are the secret."""

    can_sign = True

    def __init__(self, method: str, secret: bytes) -> None:
        if not secret:
            raise BadTokenOptions(_MISSING)
        self._secret = secret
        self._digest = f"sha{method[2:]}"

    def sign(self, data: bytes) -> bytes:
        return hmac.digest(self._secret, data, self._digest)

    def verify(self, data: bytes, signature: bytes) -> bool:
        return hmac.compare_digest(self.sign(data), signature)


class Rsa:
    """The RSA signing methods (RS256 to RS512 and PS256 to PS512).

    As in etcd, the PS methods accept a signature with a salt of any length.
    """

    def __init__(self, method: str, pair: Pair) -> None:
        from cryptography.hazmat.primitives.asymmetric import padding

        self._pair = pair
        self._hash = _hash(method)
        self._padding: Any = padding.PKCS1v15()
        self._verify_padding: Any = self._padding
        if method.startswith("PS"):
            mask = padding.MGF1(_hash(method))
            self._padding = padding.PSS(mask, self._hash.digest_size)
            self._verify_padding = padding.PSS(mask, padding.PSS.AUTO)
        self.can_sign = pair.private is not None

    def sign(self, data: bytes) -> bytes:
        try:
            return bytes(self._pair.private.sign(data, self._padding, self._hash))
        except ValueError as error:  # the key is too small for this digest
            raise InvalidKey(str(error)) from None

    def verify(self, data: bytes, signature: bytes) -> bool:
        from cryptography.exceptions import InvalidSignature

        try:
            self._pair.public.verify(signature, data, self._verify_padding, self._hash)
        except (InvalidSignature, ValueError):
            return False
        return True


class Ecdsa:
    """The ECDSA signing methods ES256, ES384 and ES512.

    A signature is two concatenated numbers, each padded to the size of the curve.
    """

    def __init__(self, method: str, pair: Pair) -> None:
        self._pair = pair
        self._hash = _hash(method)
        self._size = -(-_CURVE_BITS[method] // 8)
        self._fits = pair.public.curve.key_size == _CURVE_BITS[method]
        self.can_sign = pair.private is not None

    def sign(self, data: bytes) -> bytes:
        from cryptography.hazmat.primitives.asymmetric import ec, utils

        if not self._fits:
            raise InvalidKey("key is invalid")
        r, s = utils.decode_dss_signature(self._pair.private.sign(data, ec.ECDSA(self._hash)))
        return r.to_bytes(self._size, "big") + s.to_bytes(self._size, "big")

    def verify(self, data: bytes, signature: bytes) -> bool:
        from cryptography.exceptions import InvalidSignature
        from cryptography.hazmat.primitives.asymmetric import ec, utils

        size = self._size
        if not self._fits or len(signature) != 2 * size:
            return False
        der = utils.encode_dss_signature(
            int.from_bytes(signature[:size], "big"), int.from_bytes(signature[size:], "big")
        )
        try:
            self._pair.public.verify(der, data, ec.ECDSA(self._hash))
        except InvalidSignature:
            return False
        return True


class Ed25519:
    """The EdDSA signing method, which uses Ed25519 keys."""

    def __init__(self, pair: Pair) -> None:
        self._pair = pair
        self.can_sign = pair.private is not None

    def sign(self, data: bytes) -> bytes:
        return bytes(self._pair.private.sign(data))

    def verify(self, data: bytes, signature: bytes) -> bool:
        from cryptography.exceptions import InvalidSignature

        try:
            self._pair.public.verify(signature, data)
        except InvalidSignature:
            return False
        return True
