"""Migrate to a pyetcd member that runs in the migration process."""
