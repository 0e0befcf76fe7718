"""Key selection and errors for the secretbox provider. test_all_kinds.py decrypts a real API server's values."""

import subprocess
import sys

import pytest
from nacl.secret import SecretBox
from pyetcd.backup.kubernetes.encryption import decrypt

PREFIX = b"k8s:enc:secretbox:v1:one:"
KEY = bytes(range(32))
DATA = bytes(SecretBox(KEY).encrypt(b"password", bytes(24)))


def test_value_is_decrypted_after_wrong_keys_with_the_same_name():
    assert decrypt(b"/a", PREFIX + DATA, [(PREFIX, key) for key in (b"short", bytes(32), KEY)]) == b"password"


@pytest.mark.parametrize("length", [0, 23, 24, 39, len(DATA) - 1])
def test_truncated_value_is_rejected(length):
    with pytest.raises(ValueError, match=r"no key .* decrypts the object"):
        decrypt(b"/a", PREFIX + DATA[:length], [(PREFIX, KEY)])


def test_importing_the_recover_command_does_not_import_pynacl():
    script = "import sys, pyetcd.cli.backup.partial_recovery; assert 'nacl' not in sys.modules"
    subprocess.run([sys.executable, "-c", script], check=True)
