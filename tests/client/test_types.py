"""Check programs that use the client with ``mypy --strict``."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]

PROGRAM = """
from pyetcd.client import AsyncClient, Client, put

def blocking(client: Client) -> None:
    with client.lease(60) as lease:
        client.put("a", "1", lease=lease)
        client.txn().then(put("a", "1", lease=lease)).commit()
    client.put("a", "1", lease=client.lease(60))
    client.txn().then(put("a", "1", lease=client.lease(60)))

async def waiting(client: AsyncClient) -> None:
    async with client.lease(60) as lease:
        await client.put("a", "1", lease=lease)
        await client.txn().then(put("a", "1", lease=lease)).commit()
    await client.put("a", "1", lease=await client.lease(60))
    await client.put("a", "1", lease=client.lease(60))  # wrong
    client.txn().then(put("a", "1", lease=client.lease(60)))  # wrong
"""


@pytest.mark.all
def test_mypy_rejects_a_put_with_an_async_lease_that_was_not_awaited(tmp_path: Path) -> None:
    pytest.importorskip("mypy")
    program = tmp_path / "program.py"
    program.write_text(PROGRAM)
    command = [sys.executable, "-m", "mypy", "--strict", "--follow-imports=silent", "--ignore-missing-imports"]
    checked = subprocess.run([*command, str(program)], cwd=ROOT, capture_output=True, text=True)
    output = [line for line in checked.stdout.splitlines() if " error: " in line]
    wrong = [number for number, line in enumerate(PROGRAM.splitlines(), 1) if "# wrong" in line]
    assert [int(line.split(":")[1]) for line in output] == wrong, checked.stdout + checked.stderr
    assert all('"lease"' in line for line in output)
