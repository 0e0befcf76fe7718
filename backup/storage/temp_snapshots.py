"""Temporary local copies of snapshots that must be downloaded, decrypted or decompressed before they can be read."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from threading import Lock

from pyetcd.errors import naming

from .directory import existing_file
from .storage import Storage, StorageWrapper


@contextmanager
def temporary_copy(name: str, chunks: Iterable[bytes]) -> Iterator[Path]:
    """Yield the path of a temporary file that contains ``chunks`` and that only this user can read."""
    with TemporaryDirectory(prefix="pyetcd-backup-") as directory:
        path = Path(directory, name)
        with naming(path), path.open("wb") as file:
            file.writelines(chunks)
        yield path


class OpenFileCache(StorageWrapper):
    """A storage wrapper that downloads and decrypts each opened archive file only once.

    The local copies of the files are kept until ``close`` is called.
    """

    def __init__(self, inner: Storage) -> None:
        super().__init__(inner)
        self._paths: dict[str, Path] = {}
        self._open = ExitStack()
        self._lock = Lock()

    @contextmanager
    def local_file(self, name: str) -> Iterator[Path]:
        with self._lock:
            if name not in self._paths or not self._paths[name].exists():
                self._paths[name] = self._open.enter_context(self.inner.local_file(name))
        with existing_file(self._paths[name]) as path:
            yield path

    def close(self) -> None:
        self._open.close()
