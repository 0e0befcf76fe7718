"""The user interfaces of a migration: the web UI, its metrics, and the terminal status view."""
