"""Polling a condition."""

from pyetcd.launch.polling import poll


def test_poll_returns_the_first_true_result():
    assert poll(iter([None, 0, "ready", "later"]).__next__, 60, interval=0) == "ready"


def test_poll_without_time_left_checks_once_and_returns_the_false_result():
    assert poll(iter([[], "late"]).__next__, 0) == []
