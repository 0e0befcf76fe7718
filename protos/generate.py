"""Compile protos/etcd/*.proto into pyetcd/pb, with a private descriptor pool.

Other packages (etcd3, aetcd and grpcio-health) register files named ``rpc.proto`` or packages named ``etcdserverpb`` in
protobuf's default pool. The generated modules use ``pyetcd.pb.descriptor_pool.POOL`` instead, so that those packages
can be imported in the same process. The check of the runtime version is removed, so that the modules load in every
protobuf version that pyproject.toml allows. ``make oldest`` tests the oldest of those versions.

usage: python protos/generate.py [--check]

With --check, the script writes nothing, and exits with status 1 if the committed files are out of date.
"""

from __future__ import annotations

import filecmp
import re
import shutil
import sys
import tempfile
from pathlib import Path

from grpc_tools import protoc

ROOT = Path(__file__).resolve().parent
TARGET = ROOT.parent / "pyetcd" / "pb"


def compile_into(directory: Path) -> None:
    """Compile ``protos/etcd/*.proto`` into Python modules in ``directory``.

    The generated code is rewritten to use pyetcd's own protobuf descriptor pool instead of the default pool.
    """
    names = sorted(str(p.relative_to(ROOT)) for p in (ROOT / "etcd").glob("*.proto"))
    args = ["protoc", f"-I{ROOT}", f"--python_out={directory}", f"--pyi_out={directory}", *names]
    if protoc.main(args) != 0:
        raise SystemExit("protoc could not compile protos/etcd/*.proto. See its errors above.")
    for path in sorted((directory / "etcd").glob("*_pb2.py*")):
        (directory / path.name).write_text(adapt(path.read_text(), stub=path.suffix == ".pyi"))
    shutil.rmtree(directory / "etcd")


def adapt(text: str, *, stub: bool) -> str:
    """Rewrite generated protobuf code to use relative imports and pyetcd's own descriptor pool."""
    text = re.sub(r"^from etcd import ", "from . import ", text, flags=re.M)
    if stub:
        return text
    text = re.sub(r"^from google\.protobuf import runtime_version.*\n", "", text, flags=re.M)
    text = re.sub(r"^_runtime_version\.Validate[^)]*\)\n", "", text, flags=re.M)
    text = re.sub(r"^.*_symbol_database.*\n", "", text, flags=re.M)
    text = re.sub(
        r"^_builder\.BuildTopDescriptorsAndMessages.*", "define_types(DESCRIPTOR, _globals)", text, flags=re.M
    )
    text = re.sub(r"^from .* as _descriptor_pool$", "from .descriptor_pool import POOL, define_types", text, flags=re.M)
    return text.replace("_descriptor_pool.Default()", "POOL")


def main() -> int:
    with tempfile.TemporaryDirectory() as scratch:
        directory = Path(scratch)
        compile_into(directory)
        generated = sorted(p.name for p in directory.iterdir())
        if "--check" in sys.argv:
            stale = [n for n in generated if not is_up_to_date(directory / n, TARGET / n)]
            for name in stale:
                print(f"pyetcd/pb/{name} is out of date. Run 'python protos/generate.py' to regenerate it.")
            return 1 if stale else 0
        for name in generated:
            shutil.copyfile(directory / name, TARGET / name)
    return 0


def is_up_to_date(new: Path, old: Path) -> bool:
    return old.exists() and filecmp.cmp(new, old, shallow=False)


if __name__ == "__main__":
    raise SystemExit(main())
