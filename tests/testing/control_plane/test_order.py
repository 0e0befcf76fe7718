"""Which tests move ahead of a session control plane."""

from unittest.mock import Mock

import pytest

from pyetcd.testing.kubernetes.pytest_order import other_tests_first


def item(text):
    """Parse FILE/[CLASS/]NAME[@MARKER]. A test named "wide" has a session control plane."""
    path, *markers = text.split("@")
    file, *classes, name = path.split("/")
    return Mock(
        nodeid=text,
        path=file,
        fixturenames=["control_plane_session"] * (name == "wide"),
        listchain=lambda: [Mock(spec=pytest.Class, nodeid=f"{file}/{each}") for each in classes],
        iter_markers=lambda: [type("Marker", (), {"name": each}) for each in markers],
    )


@pytest.mark.parametrize(
    ("suite", "expected"),
    [
        ("a/wide a/other b/other", "120"),
        ("a/A/before a/A/wide a/A/after a/other", "3012"),
        ("a/A/B/wide a/A/C/other", "01"),
        ("a/A/wide b/other a/A/other", "102"),
        ("a/wide@order b/wide c/other", "012"),
        ("a/wide b/other c/other@order", "102"),
        ("a/other@order b/wide c/other", "021"),
        ("a/wide@dependency a/other b/other@dependency c/other", "3012"),
        ("a/wide b/one@dependency b/two@dependency", "120"),
    ],
)
def test_other_tests_move_ahead_unless_a_class_or_a_marker_sets_their_order(suite, expected):
    tests = [item(each) for each in suite.split()]
    wide = {each for each in tests if each.fixturenames}
    assert other_tests_first(tests, set(tests) - wide, wide) == [tests[int(each)] for each in expected]
