"""Lookups use a limited number of threads, however many connections wait for them."""

from threading import Event

import pytest

from pyetcd.transport.net.shared_lookups import MAX_LOOKUPS, SharedLookups
from tests.transport.net.on_reactor import run


def test_equal_lookups_share_a_thread_and_lookups_beyond_the_limit_fail():
    released, started = Event(), []

    def look_up(name):
        started.append(name)
        released.wait(60)
        return name

    async def scene(reactor):
        lookups, names = SharedLookups(reactor), list(range(MAX_LOOKUPS)) * 3
        canceled, *waiting = [lookups.run(look_up, name) for name in names]
        canceled.addErrback(bool).cancel()
        with pytest.raises(ConnectionError, match="DNS lookups are pending"):
            await lookups.run(look_up, "one more")
        released.set()
        assert [await each for each in waiting] == names[1:] and len(started) == MAX_LOOKUPS
        with pytest.raises(ValueError, match="invalid literal"):
            await lookups.run(int, "x")

    run(scene)
