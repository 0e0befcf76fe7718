"""Creates JWT signers and verifiers from the PEM keys that ``--auth-token=jwt,…`` specifies.

PyJWT computes the signatures. pyetcd calls PyJWT's algorithm classes directly instead of ``jwt.encode`` and
``jwt.decode``, which reject or warn about keys that etcd accepts, such as a short HMAC secret or a PEM file as an HMAC
secret.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from pyetcd.errors import InvalidKey

METHODS: Final = {"EdDSA", *[family + bits for family in ("HS", "RS", "PS", "ES") for bits in ("256", "384", "512")]}
_MISSING: Final = "auth: missing key data"
_CURVE_BITS: Final = {"ES256": 256, "ES384": 384, "ES512": 521}


class BadTokenOptions(ValueError):
    """The --auth-token options cannot be used to sign or verify tokens.

    For errors that etcd also reports, the message uses etcd's wording.
    """


class Signer:
    """Signs and verifies JWTs with a fixed algorithm and key.

    Signing requires the private key.
    """

    def __init__(self, method: str, private: Any, public: Any) -> None:
        from jwt.algorithms import get_default_algorithms

        self._algorithm: Any = get_default_algorithms()[method]
        self._is_pss = method.startswith("PS")
        self._private = private
        self._public = public
        self._has_wrong_curve = method in _CURVE_BITS and public.curve.key_size != _CURVE_BITS[method]
        self.can_sign = private is not None

    def sign(self, data: bytes) -> bytes:
        """Return the signature of ``data``. Raises InvalidKey if the key is unsuitable for the signing method."""
        if self._has_wrong_curve:
            raise InvalidKey("key is invalid")
        try:
            return bytes(self._algorithm.sign(data, self._private))
        except ValueError as error:  # the RSA key is too small for this digest
            raise InvalidKey(str(error)) from None

    def verify(self, data: bytes, signature: bytes) -> bool:
        try:
            if self._is_pss:
                return self._verify_pss(data, signature)
            return not self._has_wrong_curve and bool(self._algorithm.verify(data, self._public, signature))
        except ValueError:  # the RSA key is too small for this digest
            return False

    def _verify_pss(self, data: bytes, signature: bytes) -> bool:
        """Return whether ``signature`` is a valid RSA-PSS signature of ``data``.

        As in etcd, the salt may have any length. PyJWT is not used, because it requires a salt that is as long as the
        digest.
        """
        from cryptography.exceptions import InvalidSignature
        from cryptography.hazmat.primitives.asymmetric.padding import MGF1, PSS

        digest = self._algorithm.hash_alg()
        try:
            self._public.verify(signature, data, PSS(MGF1(digest), PSS.AUTO), digest)
        except InvalidSignature:
            return False
        return True


def create_signer(method: str, public: bytes, private: bytes) -> Signer:
    """Return the Signer for the JWT options of --auth-token.

    Args:
        method: The value of the option ``sign-method``, such as ``RS256``.
        public: The contents of the ``pub-key`` file, or b"" if the option is not set.
        private: The contents of the ``priv-key`` file, or b"" if the option is not set.

    Raises:
        BadTokenOptions: If the method is unknown, or the two keys do not form a pair. Also raised if a required key is
            missing, cannot be parsed, or has the wrong type for the method.
    """
    if method not in METHODS:
        raise BadTokenOptions("auth: invalid auth options")
    if not method.startswith("HS"):
        return Signer(method, *_load(_key_kind(method), public, private))
    if not private:
        raise BadTokenOptions(_MISSING)
    return Signer(method, private, private)  # the raw contents of the file are the HMAC secret


def _key_kind(method: str) -> str:
    return {"RS": "RSA", "PS": "RSA", "ES": "EC"}.get(method[:2], "Ed")


def _load(kind: str, public: bytes, private: bytes) -> tuple[Any, Any]:
    """Parse a key pair from PEM data, and return ``(private_key, public_key)``.

    If the argument ``private`` is empty, ``private_key`` is None. If the argument ``public`` is empty, the public key
    is derived from the private key. Raises BadTokenOptions if both arguments are empty, or if the keys do not match.
    """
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

    return _load_and_check(kind, "Private", lambda: load_pem_private_key(_normalize_pem(pem), None))


def _load_public(kind: str, pem: bytes) -> Any:
    """Return the public key in a PEM file, which may contain either the key itself or a certificate."""
    from cryptography.hazmat.primitives.serialization import load_pem_public_key
    from cryptography.x509 import load_pem_x509_certificate

    def load() -> Any:
        if b"CERTIFICATE" in pem:
            return load_pem_x509_certificate(_normalize_pem(pem)).public_key()
        return load_pem_public_key(_normalize_pem(pem))

    return _load_and_check(kind, "Public", load)


def _normalize_pem(pem: bytes) -> bytes:
    """Normalize the PEM blocks, because the cryptography library rejects blank lines inside a block."""
    from pyetcd.transport.tls.certificate_files import blocks

    return b"".join(text for _, text in blocks(pem)) or pem


def _load_and_check(kind: str, half: str, load: Callable[[], Any]) -> Any:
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
        raise BadTokenOptions(
            f"the JWT {half.lower()} key does not match the signing method: expected key type {kind}. "
            "Check the sign-method and the key files in --auth-token"
        )
    return key
