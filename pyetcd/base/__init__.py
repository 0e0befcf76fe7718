"""Small private modules that several packages share. This file imports none of them, to keep startup fast."""
