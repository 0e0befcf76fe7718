"""Record a migration's data directory in every phase, together with the data directory of its source.

Usage: python -m tests.upgrades.record_migrations COMMIT
"""

import io
import os
import sys
import tarfile
import tempfile
from pathlib import Path

from tests.migrate.migration_process import Mirror, upstream_server
from tests.migrate.phases import PHASES, reach
from tests.upgrades.record import RECORDED
from tests.upgrades.versions import installed

MIGRATIONS = RECORDED / "migrations"
FULL_SIZE = "PYETCD.size"  # The archive omits the zeros at the end of preallocated files.


def record(command, target):
    target.parent.mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory() as name, tarfile.open(target, "w:xz") as archive:
        for phase in PHASES:
            source = upstream_server(Path(name, phase, "source"))
            mirror = Mirror([source.endpoint], Path(name, phase, "mirror"))
            mirror.command = (*command, "migrate", "start", f"--from={source.endpoint}")
            try:
                source.start()
                reach(phase, source, mirror)
            finally:
                mirror.kill()
                source.kill()
            for path in (*source.data_dir.rglob("*"), *mirror.data_dir.rglob("*")):
                if path.is_file() and not path.name.startswith("LOG"):
                    data, entry = path.read_bytes().rstrip(b"\0"), tarfile.TarInfo(str(path.relative_to(name)))
                    entry.size, entry.pax_headers = len(data), {FULL_SIZE: str(path.stat().st_size)}
                    archive.addfile(entry, io.BytesIO(data))


def extract(recorded, phase, folder):
    with tarfile.open(recorded) as archive:
        for entry in archive:
            if entry.name.startswith(f"{phase}/"):
                path = folder / Path(entry.name).relative_to(phase)
                path.parent.mkdir(parents=True, exist_ok=True)
                path.write_bytes(archive.extractfile(entry).read())
                os.truncate(path, int(entry.pax_headers[FULL_SIZE]))


if __name__ == "__main__":
    record(installed(sys.argv[1]), MIGRATIONS / f"{sys.argv[1]}.tar.xz")
