"""Vault and Patroni with PostgreSQL, which must keep their locks through a leader failure and through migrations."""
