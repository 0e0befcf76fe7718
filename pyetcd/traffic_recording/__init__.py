"""Write and read recordings of client traffic (docs/reference/recording-format.md)."""
