"""Authentication and role-based access control: users, roles, tokens and passwords (docs/protocol/auth.md)."""
