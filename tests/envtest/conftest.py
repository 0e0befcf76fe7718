from types import SimpleNamespace

import pytest

from pyetcd.cli.main import main
from pyetcd.envtest import single_run
from tests.envtest.searches import Server


@pytest.fixture
def search(monkeypatch, capsys):
    def run(first, second=None, options=(), endings=((0, False), (0, False)), command=("make", "test")):
        settings = []

        def run_suite(_, directory):
            settings.append(directory.read_settings())
            if suite := (first, second)[len(settings) - 1]:
                directory.record("api_server", "kube-apiserver")
                suite(Server(directory))
            return endings[len(settings) - 1]

        monkeypatch.setattr(single_run, "run_suite", run_suite)
        status = main(["envtest", "--find-duplicates", *options, "--", *command])
        return SimpleNamespace(status=status, output=capsys.readouterr().err, settings=settings)

    return run
