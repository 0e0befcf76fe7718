"""The names of the components that can stall, as they appear in the log, the status output and the web UI."""

MIRROR = "the mirror"
JOURNAL = "the journal"
FENCE = "the fence of the source"
SWITCH = "the end of the last switch"
