"""Validate the environment variables of an object store.

The check is necessary because the obstore library panics if a value has characters that are not valid in an HTTP
request.
"""

from __future__ import annotations

import os
import re

from ...errors import BackupError

PREFIXES = {"s3": "AWS_", "gs": "GOOGLE_", "az": "AZURE_"}
_URL = re.compile(
    r"https?://([\w.-]+|\[[0-9a-f:.]+\])(:(?P<port>\d{1,5}))?(/[\w./~%+=:@,-]*)?", re.ASCII | re.IGNORECASE
)
_RULES = (
    (
        r"AWS_ENDPOINT(_URL(_S3|_STS)?)?|AZURE_(STORAGE_)?ENDPOINT|GOOGLE_BASE_URL",
        _URL,
        "The value must be a URL such as https://HOST:PORT",
    ),
    (
        r"AWS_(DEFAULT_)?REGION|AZURE_STORAGE_ACCOUNT_NAME",
        re.compile(r"[\w.-]*", re.ASCII),
        "The value must contain only letters, digits and hyphens",
    ),
    (
        r"AWS_(ACCESS_KEY_ID|SECRET_ACCESS_KEY|(SESSION_)?TOKEN)|AZURE_STORAGE_(ACCOUNT_KEY|ACCESS_KEY|TOKEN)",
        re.compile(r"[ -~]*"),
        "The value must contain only printable ASCII characters, without a line break",
    ),
)
"""Each rule has a pattern for variable names, a pattern for valid values, and the advice for an invalid value."""


def check_settings(url: str) -> None:
    """Raise BackupError if an environment variable that configures the object store for ``url`` is invalid.

    The error message omits the variable's value, which can be a secret.
    """
    prefix = PREFIXES[url.partition(":")[0]]
    for name, value in os.environ.items():
        for names, valid, expected in _RULES:
            if name.startswith(prefix) and re.fullmatch(names, name):
                found = valid.fullmatch(value)
                if not found or int(found.groupdict().get("port") or 0) > 0xFFFF:
                    raise BackupError(f"cannot open {url}: the variable {name} is invalid. {expected}")
