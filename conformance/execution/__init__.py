"""Running cases against a target, and recording their outcomes."""
