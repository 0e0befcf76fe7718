"""Follow TLS files that are renewed while the process runs."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Generic, TypeVar

from .credentials import File

T = TypeVar("T")


class ReloadingFiles(Generic[T]):
    """The result of ``load()``, which reads ``files``, for the latest usable contents of those files.

    Attributes:
        problem: Why the files were unusable at the latest check, or "".
    """

    def __init__(self, files: Sequence[File], load: Callable[[], T]) -> None:
        self.problem = ""
        self._files, self._load = files, load
        self._loaded: tuple[list[bytes], T] | None = None
        self._invalid: list[bytes] | None = None  # Checking an RSA key again for each attempt would be slow.

    def current(self) -> T:
        """Return the same object until the files change. Missing or half-written files do not count as a change.

        Raises OSError or ValueError only if the files have never been usable.
        """
        loaded, contents = self._loaded, None
        try:
            # A pipe can be read only once, so only regular files are compared.
            contents = [Path(each).read_bytes() if each and Path(each).is_file() else b"" for each in self._files]
            if loaded is not None and contents == self._invalid:
                return loaded[1]
            if loaded is None or contents != loaded[0]:
                loaded = self._loaded = contents, self._load()
            self.problem, self._invalid = "", None
        except (OSError, ValueError) as error:
            if loaded is None:
                raise
            self.problem, self._invalid = str(error), contents if isinstance(error, ValueError) else None
        return loaded[1]
