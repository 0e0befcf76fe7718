"""The one procedure that switches the primary, for every method and in both directions."""
