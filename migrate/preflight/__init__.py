"""The preflight checks of all migration methods. ``table.py`` lists the checks and their severities."""
