"""The replicated state machine. This package does no I/O and uses no clock."""
