import pytest

from tests.upstream_tools import require_raft_extension


@pytest.fixture(autouse=True)
def raft_extension():
    require_raft_extension()
