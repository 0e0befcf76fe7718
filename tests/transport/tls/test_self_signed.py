"""A start that was interrupted while it generated a certificate does not block the next start."""

from pathlib import Path

import pytest

from pyetcd.base.log_interface import NO_LOG
from pyetcd.transport.tls.certificate_files import read_pair
from pyetcd.transport.tls.self_signed import self_signed


@pytest.mark.parametrize("index", [0, 1], ids=["certificate", "key"])
@pytest.mark.parametrize("length", [0, 100, None], ids=["empty", "truncated", "mismatched"])
def test_unusable_pair_is_replaced_once(index, length, tmp_path):
    def generate(name):
        return self_signed(tmp_path / name, ["localhost"], 1, NO_LOG)

    Path(generate("own")[index]).write_bytes(read_pair(*generate("other"))[index][:length])
    assert read_pair(*generate("own")) == read_pair(*generate("own"))
