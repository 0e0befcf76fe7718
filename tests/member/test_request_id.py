"""Request IDs, which are also the IDs of leases that the server chooses."""

from __future__ import annotations

from itertools import islice

from pyetcd.member.request_id import request_ids


def test_request_id_encodes_member_id_and_startup_time_followed_by_a_counter() -> None:
    ids = list(islice(request_ids(0x1111_2222_3333_ABCD, 0x77_12_3456_789A), 256))
    assert (ids[0], ids[-1]) == (0xABCD_12_3456_789A_01, 0xABCD_12_3456_789B_00)
