"""One control plane for each test module, so that no module leaves a process running."""

import pytest

from tests.testing.control_plane.planes import CRD_FILE, connect, new_plane


@pytest.fixture(scope="module")
def module_plane(request):
    with new_plane(manifests=CRD_FILE, **getattr(request.module, "OPTIONS", {})) as plane:
        yield plane


@pytest.fixture
def plane(module_plane):
    yield module_plane
    module_plane.reset()


@pytest.fixture
def api(plane):
    with connect(plane) as api:
        yield api
