"""An unset shell variable never selects another mode of a command."""

import pytest

from pyetcd.cli.parser_tree import command_tree


@pytest.mark.parametrize("value", ["", " "])
@pytest.mark.parametrize(
    "command",
    [
        "migrate start --from=a --once --to",
        "migrate start --from=a --to=b --seed",
        "migrate cutover --data-dir",
        "migrate compare --from=a --to",
        "backup run --from=a archive --encryption-key-file",
        "backup recover archive --kubeconfig",
        "backup recover archive --encryption-provider-config",
        "conformance run --endpoint",
        "conformance run --cases",
        "compat run --ours",
        "compat run --official",
    ],
)
def test_empty_url_or_path_is_a_usage_error(command, value, capsys):
    words = command.split()
    with pytest.raises(SystemExit, match="2"):
        command_tree(words[:1]).parse_args([*words, value])
    assert "the value is empty" in capsys.readouterr().err
