"""Read a recording one block at a time, so that memory usage does not depend on the size of the recording."""

from __future__ import annotations

import json
import os
import struct
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from google.protobuf.message import DecodeError

from pyetcd.base.encryption_keys import key_check
from pyetcd.errors import naming
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.pb.kv_pb2 import Event

from . import block_format
from .block_format import RECORD, corruption_error, read_blocks
from .manifest import read_manifest
from .records import (
    CallRecord,
    ChangeRecord,
    End,
    FinalHash,
    Origin,
    Poll,
    RecordingError,
    Revision,
    StreamClosed,
    StreamMessage,
    StreamOpened,
    UnaryCall,
    Undecoded,
)

INTERRUPTED: Final = "the recorder was killed, ran out of disk space or is still running"
_MALFORMED: Final = (struct.error, DecodeError, ValueError, LookupError, TypeError)
_RawRecord = tuple[int, int, int, float, float, bytes, bytes]


class Recording:
    """A reader for the recording in ``directory``. ``key`` is the encryption key, or empty for no encryption.

    The constructor and the methods raise RecordingError if the recording is invalid or the key is wrong, and OSError if
    a file cannot be read.

    Each call to ``calls()`` or ``changes()`` returns a new iterator that starts at the first record.
    """

    def __init__(self, directory: Path, key: bytes = b"") -> None:
        self.directory = directory
        self.manifest = read_manifest(directory)
        self._key = key
        expected = self.manifest.key_check
        if expected and not key:
            raise RecordingError(f"the recording in {directory} is encrypted. Pass its key with --encryption-key-file")
        if key and not expected:
            raise RecordingError(f"the recording in {directory} is not encrypted. Omit --encryption-key-file")
        if key and key_check(key, self.manifest.id) != expected:
            raise RecordingError(
                f"the recording in {directory} is encrypted with another key. Check --encryption-key-file"
            )

    @contextmanager
    def snapshot(self, parent: Path | None = None) -> Iterator[Path]:
        """Yield the path of the snapshot, which must not be modified.

        An encrypted snapshot is decrypted into a temporary directory. If ``parent`` is given, the temporary directory
        is created there.
        """
        if not self._key:
            path = self.directory / block_format.SNAPSHOT_FILE
            path.stat()
            yield path
            return
        with TemporaryDirectory(prefix="pyetcd-recording-", dir=parent) as directory:
            path = Path(directory, block_format.SNAPSHOT_FILE)
            with naming(path), open(path, "wb", opener=partial(os.open, mode=0o600)) as file:
                file.writelines(self._blocks(block_format.ENCRYPTED_SNAPSHOT_FILE))
            yield path

    def calls(self) -> Iterator[CallRecord]:
        """Yield the records of client traffic in chronological order. The last record is always an ``End``."""
        origins: dict[int, Origin] = {}  # Each block redefines the numbers that it uses.
        with self._checked(block_format.CALLS_FILE):
            for kind, code, number, time, began, first, second in self._records(block_format.CALLS_FILE):
                if kind == block_format.CALL:
                    response, error = (b"", second.decode()) if code else (second, "")
                    yield UnaryCall(time, began, origins[number], first, response, code, error)
                elif kind in (block_format.REQUEST, block_format.RESPONSE):
                    yield StreamMessage(time, number, kind == block_format.RESPONSE, first)
                elif kind == block_format.ORIGIN:
                    origins[number] = _origin(first)
                elif kind == block_format.OPENED:
                    yield StreamOpened(time, number, _origin(first))
                elif kind == block_format.CLOSED:
                    yield StreamClosed(time, number, code, first.decode())
                elif kind == block_format.UNDECODED:
                    content = json.loads(first)
                    yield Undecoded(time, content["client"], content["reason"])
                elif kind == block_format.END:
                    yield _end(time, first)

    def changes(self) -> Iterator[ChangeRecord]:
        """Yield the recorded changes to the cluster, beginning with the revision ``manifest.revision + 1``.

        Each record is one of the following:

        - The puts and deletes of one revision.
        - A ``Poll``, with the cluster's leases, compact revision and auth revision.
        - A ``FinalHash`` of the data.
        - An ``End``, which is always the last record.
        """
        last = self.manifest.revision
        with self._checked(block_format.CHANGES_FILE):
            for kind, _, _, time, _, body, _ in self._records(block_format.CHANGES_FILE):
                if kind == block_format.EVENTS:
                    for revision in _revisions(time, body):
                        if revision.revision != last + 1:
                            problem = f"expected revision {last + 1}, found revision {revision.revision}"
                            raise corruption_error(self.directory / block_format.CHANGES_FILE, problem)
                        last += 1
                        yield revision
                elif kind == block_format.POLL:
                    poll = json.loads(body)
                    state = poll["revision"], poll["compacted"], poll["auth_revision"]
                    yield Poll(time, poll["began"] - self.manifest.clock, *state, dict(poll["granted"]), poll["ended"])
                elif kind == block_format.HASH:
                    content = json.loads(body)
                    yield FinalHash(time, content["revision"], content["compacted"], content["hash"])
                elif kind == block_format.END:
                    yield _end(time, body)

    def _blocks(self, name: str) -> Iterator[bytes]:
        return read_blocks(self.directory / name, self._key, self.manifest.id)

    def _records(self, name: str) -> Iterator[_RawRecord]:
        """Yield the fields of each record in the file ``name`` as a tuple.

        The last tuple always has the record type END. If the recording was interrupted and the file has no END record,
        the method supplies an empty END record.
        """
        clock, latest = self.manifest.clock, 0.0
        for data in self._blocks(name):
            offset = 0
            while offset < len(data):
                kind, code, number, time, began, first_size, second_size = RECORD.unpack_from(data, offset)
                start = offset + RECORD.size
                middle = start + first_size
                offset = middle + second_size
                if kind not in (block_format.ORIGIN, block_format.END):
                    latest = time - clock
                yield kind, code, number, latest, began - clock, data[start:middle], data[middle:offset]
                if kind == block_format.END:
                    return
        yield block_format.END, 0, 0, latest, 0.0, b"", b""

    @contextmanager
    def _checked(self, name: str) -> Iterator[None]:
        try:
            yield
        except _MALFORMED:
            raise corruption_error(self.directory / name, "a record is malformed") from None


def _origin(body: bytes) -> Origin:
    return Origin(**{name: value for name, value in json.loads(body).items() if name in Origin._fields})


def _end(time: float, body: bytes) -> End:
    if not body:
        return End(time, False, INTERRUPTED)
    content = json.loads(body)
    return End(time, content["complete"], content["reason"])


def _revisions(time: float, body: bytes) -> Iterator[Revision]:
    number, events = 0, list[Event]()
    for event in rpc.WatchResponse.FromString(body).events:
        if event.kv.mod_revision != number:
            if events:
                yield Revision(time, number, events)
            number, events = event.kv.mod_revision, []
        events.append(event)
    if events:
        yield Revision(time, number, events)
