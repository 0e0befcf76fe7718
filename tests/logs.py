"""Read the log of a running process, which can write a line later than it sends the related response."""

from pyetcd.launch.polling import poll


def complete_log(program, start=0):
    """Return the log from the byte offset ``start``, without a last line that is still being written."""
    text = program.log_text(start)
    return text[: text.rfind("\n") + 1]


def wait_for_log(program, text, start=0, seconds=120):
    """Wait until a complete line contains ``text``, and return all such lines.

    To assert that a line is absent, stop the process first, and then read the whole log.
    """
    lines = poll(lambda: [line for line in complete_log(program, start).splitlines() if text in line], seconds)
    assert lines, f"{text!r} was not logged within {seconds} s. The log ends with:\n{program.log_text(start)[-2000:]}"
    return lines
