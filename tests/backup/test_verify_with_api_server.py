"""Counting the objects of a Kubernetes API server that runs on restored data."""

from http.client import IncompleteRead
from unittest.mock import Mock

import pytest
from pyetcd.backup.errors import BackupError
from pyetcd.backup.kubernetes.verify_with_api_server import count_objects


@pytest.mark.parametrize("error", [IncompleteRead(b""), TimeoutError("timed out")])
def test_request_without_a_complete_response_raises_an_error_that_names_the_path(error):
    with pytest.raises(BackupError, match="Kubernetes API server for /api/v1 failed"):
        count_objects(Mock(get=Mock(side_effect=error)))
