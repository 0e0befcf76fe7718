"""An archive in which every file except ``archive.json`` is encrypted."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from io import BytesIO
from pathlib import Path

from pyetcd.errors import naming

from .cipher import Cipher
from .directory import Folder
from .ownership import RECORD, cipher_of, must_exist
from .storage import Layer, Storage
from .temp_snapshots import temporary_copy


class Encrypted(Layer):
    """Encrypts all data before it reaches ``inner``. New snapshots are built in the ``local`` directory."""

    def __init__(self, inner: Storage, cipher: Cipher, local: Folder) -> None:
        super().__init__(inner)
        self._cipher = cipher
        self._local = local

    def read(self, name: str) -> bytes:
        data = self.inner.read(name)
        return data if name == RECORD else b"".join(self._cipher.decrypted(name, BytesIO(data), self))

    @contextmanager
    def opened(self, name: str) -> Iterator[Path]:
        with ExitStack() as kept:
            with self.inner.opened(name) as path, path.open("rb") as file:
                plain = kept.enter_context(temporary_copy(name, self._cipher.decrypted(name, file, self)))
            yield plain

    def incoming(self, name: str) -> Path:
        return self._local.path / self.inner.incoming(name).name

    def write(self, name: str, data: bytes) -> None:
        self.inner.write(name, b"".join(self._cipher.encrypted(name, BytesIO(data))))

    def note(self, name: str, data: bytes) -> None:
        self.inner.note(name, b"".join(self._cipher.encrypted(name, BytesIO(data))))

    def take(self, file: Path, name: str) -> None:
        encrypted = self.inner.incoming(name)
        try:
            self._encrypt(name, file, encrypted)
            self.inner.take(encrypted, name)
        finally:
            encrypted.unlink(missing_ok=True)
        file.unlink()

    def _encrypt(self, name: str, source: Path, target: Path) -> None:
        with source.open("rb") as plain, naming(target), target.open("wb") as file:
            file.writelines(self._cipher.encrypted(name, plain))
            file.flush()
            os.fsync(file.fileno())


def unlocked(storage: Storage, key: bytes, local: Folder) -> Storage:
    """Return a Storage that decrypts the archive if necessary.

    Raises EncryptionKeyError, and the errors of ``require_metadata``.
    """
    cipher = cipher_of(storage, must_exist(storage), key)
    return Encrypted(storage, cipher, local) if cipher else storage
