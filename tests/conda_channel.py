"""Write conda packages whose programs are shell scripts."""

import hashlib
import io
import json
import tarfile


def write_package(folder, name, version, scripts, build="0"):
    """Write a package with a script for each path in ``scripts``, and return its entry for repodata.json."""
    index = {"name": name, "version": version, "build": build, "build_number": 0, "subdir": "noarch", "depends": []}
    files = {path: f"#!/bin/sh\n{script}\n" for path, script in scripts.items()}
    files |= {"info/files": "\n".join(files), "info/index.json": json.dumps(index)}
    path = folder / f"{name}-{version}-{build}.tar.bz2"
    with tarfile.open(path, "w:bz2") as archive:
        for file, text in files.items():
            entry = tarfile.TarInfo(file)
            entry.size, entry.mode = len(text), 0o755
            archive.addfile(entry, io.BytesIO(text.encode()))
    return path.name, index | {"sha256": hashlib.sha256(path.read_bytes()).hexdigest()}
