"""The format, sliding expiration and invalidation of simple tokens."""

from __future__ import annotations

import itertools
import random
from collections import Counter

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyetcd.errors import AuthFailed
from pyetcd.state.auth.caller_identity import Caller
from pyetcd.state.auth.tokens import LETTERS, NoTokens, SimpleTokens


class Time:
    now = 100.0

    def __call__(self) -> float:
        return self.now


@pytest.fixture
def time() -> Time:
    return Time()


@pytest.fixture
def tokens(time: Time) -> SimpleTokens:
    made = SimpleTokens(10, time, random.Random(1).randbytes)
    made.enable()
    return made


def test_simple_token_consists_of_16_letters_and_the_raft_index(tokens: SimpleTokens) -> None:
    prefix = tokens.prefix()
    assert len(prefix) == 16 and set(prefix.encode()) <= set(LETTERS)
    assert tokens.assign("u", 5, prefix, 12) == f"{prefix}.12"


def test_random_letters_in_simple_tokens_are_uniformly_distributed() -> None:
    """The random source cycles through all byte values. Leftover values must be discarded to avoid modulo bias."""
    stream = itertools.cycle(range(256))
    tokens = SimpleTokens(1, Time(), lambda n: bytes(next(stream) for _ in range(n)))
    letters = Counter("".join(tokens.prefix() for _ in range(52 * 16)))
    assert len(letters) == 52
    assert max(letters.values()) - min(letters.values()) <= max(letters.values()) // 10


def test_using_a_token_resets_its_ttl(tokens: SimpleTokens, time: Time) -> None:
    token = tokens.assign("u", 1, tokens.prefix(), 1).encode()
    for _ in range(5):
        time.now += 9
        assert tokens.find(token, 7) == Caller("u", 7)
    time.now += 10.5
    assert tokens.find(token, 7) is None
    assert tokens.find(token, 7) is None
    assert len(tokens) == 0


def test_expired_tokens_do_not_accumulate(tokens: SimpleTokens, time: Time) -> None:
    for index in range(50):
        time.now += 5
        tokens.assign("u", 1, tokens.prefix(), index)
    assert len(tokens) <= 4


@given(st.lists(st.tuples(st.sampled_from(["assign", "find", "wait", "forget"]), st.integers(0, 3)), max_size=40))
def test_simple_token_stays_valid_until_its_idle_timeout_or_revocation(steps: list[tuple[str, int]]) -> None:
    """Random operations are checked against a dictionary of expiry times."""
    time = Time()
    tokens = SimpleTokens(10, time, random.Random(2).randbytes)
    tokens.enable()
    table: dict[bytes, tuple[str, float]] = {}
    names: list[bytes] = []
    for index, (verb, n) in enumerate(steps):
        if verb == "assign":
            names.append(tokens.assign(f"u{n}", 1, tokens.prefix(), index).encode())
            table[names[-1]] = (f"u{n}", time.now + 10)
        elif verb == "wait":
            time.now += 4 * n
        elif verb == "forget":
            tokens.invalidate_user(f"u{n}")
            table = {token: row for token, row in table.items() if row[0] != f"u{n}"}
        elif names:
            token = names[n % len(names)]
            user, end = table.get(token, ("", 0.0))
            alive = end >= time.now
            assert tokens.find(token, 3) == (Caller(user, 3) if alive else None)
            if alive:
                table[token] = (user, time.now + 10)
            else:
                table.pop(token, None)


def test_disabling_auth_invalidates_all_tokens(tokens: SimpleTokens) -> None:
    token = tokens.assign("u", 1, tokens.prefix(), 1).encode()
    tokens.disable()
    tokens.enable()
    assert tokens.find(token, 1) is None


@pytest.mark.parametrize("junk", [b"", b".", b"x", b"abcdefghijklmnop.5", b"abcdefghijklmnop.99999999", b"\xff\xfe"])
def test_token_that_was_never_issued_is_rejected(tokens: SimpleTokens, junk: bytes) -> None:
    tokens.assign("u", 1, tokens.prefix(), 1)
    assert tokens.find(junk, 1) is None


def test_zero_ttl_defaults_to_five_minutes(time: Time) -> None:
    assert SimpleTokens(0, time, random.randbytes).ttl == 300.0


def test_no_token_is_issued_or_accepted_if_the_token_provider_is_disabled() -> None:
    assert NoTokens().find(b"x", 1) is None
    with pytest.raises(AuthFailed):
        NoTokens().assign("u", 1, "", 1)
