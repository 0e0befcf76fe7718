import pytest


@pytest.fixture(autouse=True)
def _simulated_processes_exit(process_exit):
    """Simulated members are never shut down, so their files are closed when the test ends."""
