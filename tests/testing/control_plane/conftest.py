"""One control plane for each test module, or for each group in tests/plugins/file_groups.py."""

import pytest

from tests.plugins.file_groups import shared
from tests.testing.control_plane.planes import CRD_FILE, connect, new_plane


@pytest.fixture(scope="module")
def module_plane(request):
    options = getattr(request.module, "OPTIONS", {})
    return shared(f"control plane {options}", lambda: new_plane(manifests=CRD_FILE, **options))


@pytest.fixture
def plane(module_plane):
    yield module_plane
    module_plane.reset()


@pytest.fixture
def api(plane):
    with connect(plane) as api:
        yield api
