"""Decrypt the objects that a Kubernetes API server has encrypted at rest with aescbc, aesgcm or secretbox."""

from __future__ import annotations

from base64 import b64decode
from pathlib import Path

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.padding import PKCS7
from pyetcd.go_compat.yaml import parse_yaml

from ..errors import BackupError
from .object_format import ENCRYPTED

PROVIDERS = ("aescbc", "aesgcm", "secretbox")

EncryptionKeys = list[tuple[bytes, bytes]]
"""For each key, the prefix of the values that it encrypts, and its secret."""


def read_encryption_keys(path: Path) -> EncryptionKeys:
    """Read the keys from an API server's EncryptionConfiguration file.

    Raises BackupError if the file is not a valid EncryptionConfiguration, and OSError if the file cannot be read.
    """
    try:
        return [
            (ENCRYPTED + f"{name}:v1:{key['name']}:".encode(), b64decode(key["secret"]))
            for resource in parse_yaml(path.read_bytes())["resources"]
            for provider in resource["providers"]
            for name in PROVIDERS
            for key in (provider.get(name) or {}).get("keys", ())
        ]
    except (LookupError, TypeError, AttributeError, ValueError):
        # The parser's message could quote a secret.
        raise BackupError(
            f"{path} is not a valid EncryptionConfiguration. Pass the same file that you pass to the API server with "
            "--encryption-provider-config"
        ) from None


def decrypt(key: bytes, value: bytes, encryption_keys: EncryptionKeys) -> bytes:
    """Decrypt the value that is stored under the etcd key ``key``. An unencrypted value is returned unchanged.

    Raises ValueError if the encryption provider is unsupported, or if none of ``encryption_keys`` decrypts the value.
    """
    if not value.startswith(ENCRYPTED):
        return value
    provider = value[len(ENCRYPTED) :].partition(b":")[0][:20].decode(errors="replace")
    if provider not in PROVIDERS:
        raise ValueError(
            f"the object is encrypted with the {provider} provider, which only an API server can decrypt "
            "(see 'pyetcd backup serve --kube-apiserver')"
        )
    if not encryption_keys:
        raise ValueError(
            "the object is encrypted at rest. To decrypt the object, pass --encryption-provider-config with the API "
            "server's EncryptionConfiguration file"
        )
    for prefix, secret in encryption_keys:
        if value.startswith(prefix):
            data = value[len(prefix) :]
            try:
                if provider == "secretbox":
                    return _secretbox(secret, data)
                return AESGCM(secret).decrypt(data[:12], data[12:], key) if provider == "aesgcm" else _cbc(secret, data)
            except (InvalidTag, ValueError):
                continue  # Another resource may use another key with the same name.
    raise ValueError(
        "no key in the --encryption-provider-config file decrypts the object. If the keys were rotated, pass the "
        "EncryptionConfiguration file that was in use when the object was written"
    )


def _secretbox(secret: bytes, data: bytes) -> bytes:
    # Few clusters use this provider, so other commands do not load libsodium.
    from nacl.exceptions import CryptoError
    from nacl.secret import SecretBox

    try:
        return SecretBox(secret).decrypt(data)
    except CryptoError as error:
        raise ValueError(str(error)) from error


def _cbc(secret: bytes, data: bytes) -> bytes:
    decryptor, unpadder = Cipher(algorithms.AES(secret), modes.CBC(data[:16])).decryptor(), PKCS7(128).unpadder()
    return unpadder.update(decryptor.update(data[16:]) + decryptor.finalize()) + unpadder.finalize()
